// Package operations starts, follows and cancels the controller's operations, such as a deploy or a drain.
package operations

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/internal/grace"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// interruptGrace is how long an interrupted command tries to cancel its operation.
const interruptGrace = 5 * time.Second

// StartOperation starts an operation. An interrupt does not abort the request at once, because only the response has the ID
// with which to cancel the operation.
func StartOperation[In any](ctx context.Context, client api.Caller, call api.Call[In, api.Operation], in In) (api.Operation, error) {
	if err := ctx.Err(); err != nil {
		return api.Operation{}, err
	}
	request, cancel := grace.After(ctx, interruptGrace)
	defer cancel()
	return call.Do(request, client, in)
}

// OperationWatcher prints the progress of an operation: its notes, its releases, and what it waits for.
type OperationWatcher struct {
	// onChange, if set, is called with each state of the operation, before its releases are followed.
	OnChange func(context.Context, api.Operation) error
	Resume   string // how to follow or cancel the operation once the command has ended
	Detach   bool   // return once the operation is applying, or waits for its turn to
	Observe  bool   // another command started the operation, so an interrupt does not cancel it

	Releases []api.Release // the results so far
	notes    int           // the number printed
	message  string        // the last one printed
}

// WatchOperation follows an operation to its end; [OperationError] interprets that. An interrupt cancels the operation, unless
// it has started to change what runs.
func WatchOperation(ctx context.Context, a *cli.App, client *apiclient.Client, op api.Operation, w *OperationWatcher) (api.Operation, error) {
	for {
		err := printOperation(ctx, a, client, op, w)
		if err == nil && (op.Done() || (w.Detach && (op.Applying || (a.Yes && IsQueued(op))))) {
			return op, nil
		}
		if err == nil {
			op, err = AwaitChange(ctx, a, client, op)
		}
		if err != nil {
			leaveOperation(ctx, a, client, op, w)
			return op, err
		}
	}
}

// IsQueued reports whether a deploy is waiting for an earlier change.
func IsQueued(op api.Operation) bool {
	return op.Step == api.DeployPlan && op.Message != ""
}

// AwaitChange returns an operation's next state, or the same one after the long poll's timeout or an error.
func AwaitChange(ctx context.Context, a *cli.App, client api.Caller, op api.Operation) (api.Operation, error) {
	err := a.RetryWhileUnavailable(ctx, func() error {
		next, err := api.OperationWatch.Do(ctx, client, api.OperationWatchIn{ID: op.ID, After: op.Revision})
		if err == nil {
			op = next
		}
		return err
	})
	return op, err
}

func printOperation(ctx context.Context, a *cli.App, client *apiclient.Client, op api.Operation, w *OperationWatcher) error {
	for ; w.notes < len(op.Notes); w.notes++ {
		fmt.Fprintln(a.Stderr, op.Notes[w.notes])
	}
	if w.OnChange != nil {
		if err := w.OnChange(ctx, op); err != nil {
			return err
		}
	}
	for _, id := range op.Releases[min(len(w.Releases), len(op.Releases)):] {
		release, err := releases.AwaitReleaseChange(ctx, a, client, api.Release{ID: id})
		if err == nil && !w.Detach {
			release, err = releases.PrintReleaseProgress(ctx, a, client, release)
		}
		// A removal deletes the module's releases, and its requester need not be allowed to read them.
		if err != nil && !api.HasCode(err, api.CodeNotFound) && !api.HasCode(err, api.CodeForbidden) {
			return err
		}
		w.Releases = append(w.Releases, release)
	}
	if op.Message != w.message && op.Message != "" {
		fmt.Fprintf(a.Stderr, "  %s  %s\n", time.Now().Format(time.TimeOnly), op.Message)
	}
	w.message = op.Message
	return nil
}

// leaveOperation cancels an operation that was interrupted or not confirmed. Otherwise it prints that the operation continues.
func leaveOperation(ctx context.Context, a *cli.App, client api.Caller, op api.Operation, w *OperationWatcher) {
	interrupted := errors.Is(ctx.Err(), context.Canceled) && !errors.Is(context.Cause(ctx), cli.ErrTerminated)
	if !w.Observe && (interrupted || op.State == api.OperationConfirming) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), interruptGrace)
		defer cancel()
		if after, err := api.OperationCancel.Do(ctx, client, api.OperationCancelIn{ID: op.ID, UnlessApplying: true}); err == nil {
			op = after
		}
	}
	switch {
	case !op.Done():
		fmt.Fprintf(a.Stderr, "%s continues; %s\n", op.Name(), w.Resume)
	case interrupted:
		fmt.Fprintf(a.Stderr, "%s: %s\n", op.Name(), op.State)
	}
}

// OperationError returns the error and exit code for an operation that has ended without success, and otherwise nil.
func OperationError(op api.Operation) error {
	if op.Error == nil {
		return nil
	}
	code := cli.ExitCodeForAPIError(op.Error.Code)
	if op.Error.Reason == api.ReasonReleaseFailed || op.Error.Reason == api.ReasonPartlyDone {
		code = cli.ExitPartly
	}
	return &cli.ExitError{Code: code, Message: cli.ShortHashes(op.Error.Message), Hints: strings.Split(op.Error.Remedy, "\n")}
}
