package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/requesters"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
)

const (
	maxUnfinished  = 20  // operations of one module or node
	keptOperations = 100 // finished ones of a module or node, for at most 30 days
)

// errStale rolls back a transaction whose operation has changed since it was read.
var errStale = &api.Error{Code: api.CodeUnavailable, Message: "the operation has changed", Later: true}

// operation is a row of mesh.operations.
type operation struct {
	api.Operation
	requester requesters.Requester
	task      task // nil if the kind is unknown
}

func (op *operation) key() string { return strconv.FormatInt(op.ID, 10) }

// subject returns the resource against which access to the operation is checked.
func (op *operation) subject() extension.Resource {
	if op.Module == "" {
		return extension.Resource{Type: "node", ID: op.Node}
	}
	return extension.Resource{Type: "module", ID: op.Module}
}

// note adds a line for the requester, unless an earlier attempt has.
func (op *operation) note(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); !slices.Contains(op.Notes, line) {
		op.Notes = append(op.Notes, line)
	}
}

// start stores an operation for the caller in c.Tx. status has its kind, subject and first step. The lock on the assignments
// orders the operation among releases and other operations.
func (s *service) start(ctx context.Context, c *extension.MethodContext, status api.Operation, t task) (*operation, error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return nil, err
	}
	by, err := requesters.New(ctx, c.Tx, c.Caller)
	if err != nil {
		return nil, err
	}
	status.By, status.State, status.Revision, status.Created = c.Caller.Name, api.OperationRunning, 1, c.Clock.Now()
	op := &operation{Operation: status, requester: by, task: t}
	err = c.Tx.QueryRow(ctx, `
INSERT INTO mesh.operations (module, node, revision, status, requester, task) SELECT $1, $2, 1, $3, $4, $5
WHERE (SELECT count(*) FROM mesh.operations WHERE finished_at IS NULL AND module = $1 AND node = $2) < $6 RETURNING id`,
		op.Module, op.Node, op.Operation, by, t, maxUnfinished).Scan(&op.ID)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("%s already has %d unfinished operations", cmp.Or(op.subject().ID, "the mesh"), maxUnfinished),
			Remedy: "wait for them, or cancel them",
		}
	}
	if err != nil {
		return nil, fmt.Errorf("store %s: %w", op.Name(), err)
	}
	return op, s.wake(ctx, c.Tx, op)
}

// query returns the operations that an SQL condition selects. The condition may end with ORDER BY and FOR UPDATE.
func query(ctx context.Context, q extension.Queryer, condition string, args ...any) ([]*operation, error) {
	rows, err := q.Query(ctx, `SELECT status, id, revision, requester, task FROM mesh.operations WHERE `+condition, args...)
	if err != nil {
		return nil, fmt.Errorf("read operations: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (*operation, error) {
		op := &operation{}
		var stored []byte
		if err := row.Scan(&op.Operation, &op.ID, &op.Revision, &op.requester, &stored); err != nil {
			return nil, fmt.Errorf("read an operation: %w", err)
		}
		if op.Kind == kindDeployWithChange {
			op.Kind = api.KindDeploy
		}
		k, known := kinds[op.Kind]
		if !known {
			return op, nil
		}
		op.task = k.newTask()
		return op, json.Unmarshal(stored, op.task)
	})
}

func load(ctx context.Context, q extension.Queryer, id int64) (*operation, error) {
	found, err := query(ctx, q, `id = $1`, id)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("operation %d not found", id)}
	}
	return found[0], nil
}

// lockUnfinished returns a module's unfinished operations, oldest first.
func lockUnfinished(ctx context.Context, tx pgx.Tx, module string) ([]*operation, error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return nil, err
	}
	return query(ctx, tx, `finished_at IS NULL AND module = $1 ORDER BY id FOR UPDATE`, module)
}

// save stores a changed operation and wakes its watchers, or returns errStale.
func (s *service) save(ctx context.Context, tx pgx.Tx, op *operation) error {
	saved, err := tx.Exec(ctx, `
UPDATE mesh.operations SET revision = revision + 1, status = $3, task = coalesce($4, task), finished_at = CASE WHEN $5 THEN mesh.mesh_now() END
WHERE id = $1 AND revision = $2`, op.ID, op.Revision, op.Operation, op.task, op.Done())
	if err != nil {
		return fmt.Errorf("store %s: %w", op.Name(), err)
	}
	if saved.RowsAffected() == 0 {
		return errStale
	}
	op.Revision++
	s.ext.AfterCommit(tx, s.changed.Notify)
	return nil
}

// finish ends an operation and stores it. cause is nil if it has succeeded.
func (s *service) finish(ctx context.Context, tx pgx.Tx, op *operation, state api.OperationState, cause *api.Error) error {
	op.State, op.Error, op.Message, op.Finished = state, cause, "", s.ext.Clock.Now()
	if t, ok := op.task.(cleanedTask); ok {
		if err := t.cleanUp(ctx, s.ext, tx, op); err != nil {
			return err
		}
	}
	if err := s.cancelPoint(ctx, tx, op); err != nil {
		return err
	}
	return s.save(ctx, tx, op)
}

func (s *service) wake(ctx context.Context, tx pgx.Tx, op *operation) error {
	return s.ext.Work.Enqueue(ctx, tx, workKind, op.key(), time.Time{})
}

// overruleDeploys ends the unfinished deploys and launches of the module of a later removal. It leaves their releases alone.
func (s *service) overruleDeploys(ctx context.Context, tx pgx.Tx, later *operation) error {
	unfinished, err := lockUnfinished(ctx, tx, later.Module)
	if err != nil {
		return err
	}
	entries := []queue.Entry{{Number: queue.Last(), Kind: queue.Removal, Phase: queue.Ready}}
	for _, op := range unfinished {
		task, queued := op.task.(queuedTask)
		if !queued || queue.Decide(task.entry(op), entries).Action != queue.Overruled {
			continue
		}
		if err := s.finish(ctx, tx, op, api.OperationOverruled, overruledError(op, "the "+string(later.Kind), later.By)); err != nil {
			return err
		}
	}
	return nil
}

func overruledError(op *operation, request, by string) *api.Error {
	return &api.Error{
		Code: api.CodeConflict, Reason: api.ReasonOverruled, Message: fmt.Sprintf("%s was overruled by %s that %s started later", op.Name(), request, by),
	}
}

func (s *service) cancelAfterRestore(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	unfinished, err := query(ctx, tx, `finished_at IS NULL ORDER BY id FOR UPDATE`)
	if err != nil {
		return err
	}
	for _, op := range unfinished {
		cause := &api.Error{Code: api.CodeConflict, Message: op.Name() + " was cancelled, because the mesh was recovered from a backup"}
		if err := s.finish(ctx, tx, op, api.OperationCancelled, cause); err != nil {
			return err
		}
	}
	return s.keepTenantDataAfterRestore(ctx, tx)
}

// prune deletes old operations, with the changes that they have set aside.
func prune(ctx context.Context, c *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	var modules map[int64]string // by operation
	err := tx.QueryRow(ctx, `
WITH pruned AS (DELETE FROM mesh.operations WHERE id IN (
  SELECT id FROM (
    SELECT id, finished_at, row_number() OVER (PARTITION BY module, node ORDER BY id DESC) AS place FROM mesh.operations WHERE finished_at IS NOT NULL
  ) AS ranked WHERE place > $2 OR finished_at < mesh.mesh_now() - interval '30 days' LIMIT $1) RETURNING id, module)
SELECT jsonb_object_agg(id, module) FROM pruned`, limits.Batch, keptOperations).Scan(&modules)
	if err != nil {
		return false, fmt.Errorf("prune operations: %w", err)
	}
	for id, module := range modules {
		if err := c.Secrets.Delete(ctx, tx, changeSecret(module, id)); err != nil {
			return false, err
		}
	}
	return len(modules) == limits.Batch, nil
}
