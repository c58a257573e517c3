package releases

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
)

// holdOn returns the hold on a release's module that was taken before the release was requested, or nil. A push has none,
// because it leaves out the modules that are held.
func holdOn(ctx context.Context, q extension.Queryer, r *release) (*moduledata.Hold, error) {
	holds, err := moduledata.Holds(ctx, q)
	if hold, held := holds[r.Module]; held && (r.ID == 0 || r.ID > hold.AfterRelease) {
		return &hold, nil
	}
	return nil, err
}

// obstacle names what a queued release must wait for, or returns "" if it is the release's turn. The releases of a
// restore or move pass those that wait for it.
func (r *runner) obstacle(ctx context.Context) (string, error) {
	hold, err := holdOn(ctx, r.tx, r.release)
	switch {
	case err != nil, hold != nil && r.WithData:
		return "", err
	case hold != nil:
		return hold.String(), nil
	}
	ahead, err := releasesAhead(ctx, r.tx, r.release)
	if len(ahead) == 0 {
		return "", err
	}
	return fmt.Sprintf("release %d", ahead[0]), nil
}

// checkCancellable refuses to cancel a release that is a step of a restore or move.
func checkCancellable(ctx context.Context, q extension.Queryer, id int64) error {
	r, err := load(ctx, q, id)
	if err != nil || !r.WithData {
		return err
	}
	hold, err := holdOn(ctx, q, r)
	if hold == nil {
		return err
	}
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("release %d is a step of %s", id, hold), Remedy: hold.Remedy()}
}
