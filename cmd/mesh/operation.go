package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/grace"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// interruptGrace is how long an interrupted command tries to cancel its operation.
const interruptGrace = 5 * time.Second

// startOperation starts an operation. An interrupt does not abort the request at once, because only the response has the ID
// with which to cancel the operation.
func startOperation[In any](ctx context.Context, client api.Caller, call api.Call[In, api.Operation], in In) (api.Operation, error) {
	if err := ctx.Err(); err != nil {
		return api.Operation{}, err
	}
	request, cancel := grace.After(ctx, interruptGrace)
	defer cancel()
	op, err := call.Do(request, client, in)
	if isMissingMethod(err, call) {
		return op, errNoOperations
	}
	return op, err
}

var errNoOperations = controllerTooOldError("this command", "or use the mesh command of the controller's release")

// operationWatcher prints the progress of an operation: its notes, its releases, and what it waits for.
type operationWatcher struct {
	// onChange, if set, is called with each state of the operation, before its releases are followed.
	onChange func(context.Context, api.Operation) error
	resume   string // how to follow or cancel the operation once the command has ended
	detach   bool   // return once the operation is applying, or waits for its turn to
	observe  bool   // another command started the operation, so an interrupt does not cancel it

	releases []api.Release // the results so far
	notes    int           // the number printed
	message  string        // the last one printed
}

// watchOperation follows an operation to its end; [operationError] interprets that. An interrupt cancels the operation, unless
// it has started to change what runs.
func (a *app) watchOperation(ctx context.Context, client *apiclient.Client, op api.Operation, w *operationWatcher) (api.Operation, error) {
	for {
		err := a.printOperation(ctx, client, op, w)
		if err == nil && (op.Done() || (w.detach && (op.Applying || (a.yes && isQueued(op))))) {
			return op, nil
		}
		if err == nil {
			op, err = a.awaitChange(ctx, client, op)
		}
		if err != nil {
			a.leaveOperation(ctx, client, op, w)
			return op, err
		}
	}
}

func isQueued(op api.Operation) bool {
	return op.Step == api.DeployPlan && op.Message != ""
}

// awaitChange returns an operation's next state, or the same one after the long poll's timeout or an error.
func (a *app) awaitChange(ctx context.Context, client api.Caller, op api.Operation) (api.Operation, error) {
	err := a.retryWhileUnavailable(ctx, func() error {
		next, err := api.OperationWatch.Do(ctx, client, api.OperationWatchIn{ID: op.ID, After: op.Revision})
		if err == nil {
			op = next
		}
		return err
	})
	return op, err
}

func (a *app) printOperation(ctx context.Context, client *apiclient.Client, op api.Operation, w *operationWatcher) error {
	for ; w.notes < len(op.Notes); w.notes++ {
		fmt.Fprintln(a.stderr, op.Notes[w.notes])
	}
	if w.onChange != nil {
		if err := w.onChange(ctx, op); err != nil {
			return err
		}
	}
	for _, id := range op.Releases[min(len(w.releases), len(op.Releases)):] {
		release, err := a.awaitReleaseChange(ctx, client, api.Release{ID: id})
		if err == nil && !w.detach {
			release, err = a.printReleaseProgress(ctx, client, release)
		}
		// A removal deletes the module's releases, and its requester need not be allowed to read them.
		if err != nil && !api.HasCode(err, api.CodeNotFound) && !api.HasCode(err, api.CodeForbidden) {
			return err
		}
		w.releases = append(w.releases, release)
	}
	if op.Message != w.message && op.Message != "" {
		fmt.Fprintf(a.stderr, "  %s  %s\n", time.Now().Format(time.TimeOnly), op.Message)
	}
	w.message = op.Message
	return nil
}

// leaveOperation cancels an operation that was interrupted or not confirmed. Otherwise it prints that the operation continues.
func (a *app) leaveOperation(ctx context.Context, client api.Caller, op api.Operation, w *operationWatcher) {
	interrupted := errors.Is(ctx.Err(), context.Canceled) && !errors.Is(context.Cause(ctx), errTerminated)
	if !w.observe && (interrupted || op.State == api.OperationConfirming) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), interruptGrace)
		defer cancel()
		if after, err := api.OperationCancel.Do(ctx, client, api.OperationCancelIn{ID: op.ID, UnlessApplying: true}); err == nil {
			op = after
		}
	}
	switch {
	case !op.Done():
		fmt.Fprintf(a.stderr, "%s continues; %s\n", op.Name(), w.resume)
	case interrupted:
		fmt.Fprintf(a.stderr, "%s: %s\n", op.Name(), op.State)
	}
}

// operationError returns the error and exit code for an operation that has ended without success, and otherwise nil.
func operationError(op api.Operation) error {
	if op.Error == nil {
		return nil
	}
	code := exitCodeForAPIError(op.Error.Code)
	if op.Error.Reason == api.ReasonReleaseFailed || op.Error.Reason == api.ReasonPartlyDone {
		code = exitPartly
	}
	return &exitError{code: code, message: shortHashes(op.Error.Message), hints: strings.Split(op.Error.Remedy, "\n")}
}
