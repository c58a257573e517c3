package operations

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
)

// releaseClient returns the client with which the requester plans or starts a release of the operation. change may be nil.
func (r *runner) releaseClient(change *carriedChange) api.Caller {
	own := parent.Release{CarriesChange: change.isUnapplied()}
	own.KeepsProtection = r.Promotion != nil // its question comes before the plan, which would warn
	return parent.Operation{Release: own}.Client(r.asRequester())
}

// startRelease starts a release as the requester. The same transaction applies the change, checks a deploy's turn, and stores the
// operation with the release. change may be nil.
func (r *runner) startRelease(ctx context.Context, in api.ReleaseIn, change *carriedChange) error {
	pending, err := change.prepare(ctx, r)
	if err != nil {
		return err
	}
	var started operation
	_, err = parent.Transact(ctx, r.releaseClient(change), api.ReleaseStart, in, func(tx pgx.Tx, start func() (api.Release, error)) error {
		if err := pending.apply(ctx, tx); err != nil {
			return err
		}
		release, err := start()
		if err != nil {
			return err
		}
		if r.Kind != api.KindDrain {
			if err := checkQueue(ctx, tx, r.operation); err != nil {
				return err
			}
		}
		started = *r.operation // the transaction may be retried
		started.Releases = append(slices.Clone(r.Releases), release.ID)
		started.Applying = true
		return r.service.save(ctx, tx, &started)
	})
	if err != nil {
		pending.forget()
		return err
	}
	*r.operation = started
	r.stored = r.encode()
	return nil
}

// awaitRelease returns nil if the operation's last release has succeeded, or if it has none.
func (r *runner) awaitRelease(ctx context.Context) error {
	if len(r.Releases) == 0 {
		return nil
	}
	release, err := api.ReleaseWatch.Do(ctx, r.API, api.ReleaseWatchIn{ID: r.Releases[len(r.Releases)-1]})
	switch {
	case err != nil:
		return err
	case !release.Done():
		r.wakeAfterRelease(ctx, release)
		return errWaiting
	case release.State == api.ReleaseSucceeded:
		return nil
	case release.Successor != 0:
		return overruledError(r.operation, "a newer version", release.OverruledBy)
	case release.OverruledBy != "" && release.CancelledBy != "":
		return overruledError(r.operation, "the rollback", release.OverruledBy)
	}
	// The message can name other modules, which the requester may be unable to read.
	visible, _ := api.ReleaseWatch.Do(ctx, r.asRequester(), api.ReleaseWatchIn{ID: release.ID})
	return &api.Error{
		Code: api.CodeConflict, Reason: api.ReasonReleaseFailed, Subject: strconv.FormatInt(release.ID, 10),
		Message: strings.TrimSuffix(release.Name()+": "+release.State+": "+visible.Message, ": "),
		Remedy:  "mesh status " + release.Module + " shows what runs now",
	}
}

func (r *runner) wakeAfterRelease(ctx context.Context, release api.Release) {
	r.wakeAfter(ctx, release.Name(), func(ctx context.Context, client api.Caller) (err error) {
		for err == nil && ctx.Err() == nil && !release.Done() {
			release, err = api.ReleaseWatch.Do(context.WithoutCancel(ctx), client, api.ReleaseWatchIn{ID: release.ID, After: release.Revision})
		}
		return err
	})
}

// cancelRelease takes the place of the task of a cancelled operation. It waits until the last release has been rolled back.
func cancelRelease(ctx context.Context, r *runner) error {
	err := r.awaitRelease(ctx)
	switch {
	case errors.Is(err, errWaiting):
		canceller := r.API.(delegator).As(extension.Caller{Name: r.CancelledBy, Actions: []string{api.ReleaseCancel.Action}}, "")
		last := r.Releases[len(r.Releases)-1]
		release, err := api.ReleaseWatch.Do(ctx, r.API, api.ReleaseWatchIn{ID: last})
		if err == nil && release.State != api.ReleaseRollingBack {
			_, err = api.ReleaseCancel.Do(ctx, canceller, api.ReleaseRef{ID: last})
		}
		return cmp.Or(err, errWaiting)
	case err != nil:
		return err
	case r.Kind == api.KindDeploy || r.Kind == api.KindLaunch:
		return nil // too late: the release was its last step
	}
	return cancelledError(r.operation)
}

func cancelledError(op *operation) *api.Error {
	return &api.Error{Code: api.CodeConflict, Message: op.Name() + " was cancelled by " + op.CancelledBy}
}
