package operations

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// errWaiting is returned by a task that cannot continue yet.
var errWaiting = errors.New("waiting")

// runner advances one operation.
type runner struct {
	*extension.Run
	*operation
	service *service
	stored  []byte // the operation as it was last read or written
}

func (s *service) reconcile(ctx context.Context, run *extension.Run, key string) (string, error) {
	id, err := strconv.ParseInt(key, 10, 64)
	if err != nil {
		return "", fmt.Errorf("parse the operation ID: %w", err)
	}
	found, err := query(ctx, run.Store, `id = $1 AND finished_at IS NULL`, id)
	if err != nil {
		return "", err
	}
	if len(found) == 0 {
		return extension.Done, nil
	}
	r := &runner{Run: run, operation: found[0], service: s}
	r.stored = r.encode()
	switch err := r.advance(ctx); {
	case errors.Is(err, errStale):
	case err != nil:
		return "", errors.Join(err, r.reportRetry(ctx, err))
	case r.Done():
		return extension.Done, nil
	}
	return extension.SyncAgain, nil
}

// advance runs the task, and stores its progress or result.
func (r *runner) advance(ctx context.Context) error {
	r.Message = ""
	var err error
	switch {
	case r.CancelledBy != "":
		err = cancelRelease(ctx, r)
	case r.task == nil:
		err = r.unknownFormError()
	default:
		err = r.task.advance(ctx, r)
	}
	state := api.OperationFailed
	failure, refused := errors.AsType[*api.Error](err)
	switch {
	case errors.Is(err, errWaiting):
		return r.saveProgress(ctx)
	case err == nil:
		state = api.OperationSucceeded
	case !refused, failure.Code == api.CodeInternal, failure.Code == api.CodeUnavailable:
		return err
	case r.CancelledBy != "":
		state = api.OperationCancelled
	case failure.Reason == api.ReasonOverruled:
		state = api.OperationOverruled
	}
	return r.Tx(ctx, func(tx pgx.Tx) error { return r.service.finish(ctx, tx, r.operation, state, failure) })
}

// unknownFormError fails an operation whose stored kind, step or change this controller does not know.
func (r *runner) unknownFormError() error {
	return &api.Error{Code: api.CodeUnsupported, Message: "cannot continue " + r.Name() + ": a controller of another release started it"}
}

// reportRetry tells the watchers why the operation makes no progress. It discards the changes of the failed attempt.
func (r *runner) reportRetry(ctx context.Context, cause error) (err error) {
	if r.operation, err = load(ctx, r.Store, r.ID); err != nil {
		return err
	}
	if r.Done() {
		return nil
	}
	r.stored, r.Message = r.encode(), "retrying after an internal error; see the controller's log"
	if failure, ok := errors.AsType[*api.Error](cause); ok {
		r.Message = "retrying: " + failure.Message
	}
	return r.saveProgress(ctx)
}

func (r *runner) encode() []byte {
	encoded, _ := json.Marshal([]any{r.Operation, r.task}) // both were read from JSON
	return encoded
}

// saveProgress stores the operation if it has changed.
func (r *runner) saveProgress(ctx context.Context) error {
	if bytes.Equal(r.stored, r.encode()) {
		return nil
	}
	return r.commit(ctx, func(pgx.Tx) error { return nil })
}

// commit runs change and stores the operation in one transaction, which fails if the operation was cancelled meanwhile.
func (r *runner) commit(ctx context.Context, change func(pgx.Tx) error) error {
	err := r.Tx(ctx, func(tx pgx.Tx) error {
		if err := change(tx); err != nil {
			return err
		}
		return r.service.save(ctx, tx, r.operation)
	})
	if err == nil {
		r.stored = r.encode()
	}
	return err
}

// enter stores that the operation has reached a step.
func (r *runner) enter(ctx context.Context, step api.OperationStep) error {
	r.Step = step
	return r.saveProgress(ctx)
}

// wait shows what the operation waits for, and returns errWaiting.
func (r *runner) wait(message string) error {
	r.Message = message
	return errWaiting
}

// wakeTimeout limits a long poll of [runner.wakeAfter]. The operation's next run starts another.
const wakeTimeout = 30 * time.Second

// wakeAfter calls block in the background, and runs the operation again once that has returned without an error. It does
// nothing while an earlier call with the same name blocks. block must not use the runner; its client has all permissions.
func (r *runner) wakeAfter(ctx context.Context, name string, block func(context.Context, api.Caller) error) {
	s, op := r.service, &operation{ID: r.ID}
	name = op.key() + " " + name
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waits[name] {
		return
	}
	s.waits[name] = true
	go func() {
		ctx, cancel := s.ext.Linger(context.WithoutCancel(ctx), wakeTimeout)
		defer cancel()
		err := block(ctx, s.ext.API)
		s.mu.Lock()
		delete(s.waits, name)
		s.mu.Unlock()
		if err == nil {
			_ = s.ext.Transact(ctx, func(tx pgx.Tx) error { return s.wake(ctx, tx, op) }) // it runs within a second regardless
		}
	}()
}
