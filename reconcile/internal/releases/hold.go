package releases

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
)

// holdOn returns the hold on a release's module that was taken before the release was requested, or nil. A push has none,
// because it leaves out the modules that are held. No release waits for a removal; see [planner.checkNotRemoved].
func holdOn(ctx context.Context, q extension.Queryer, r *release) (*moduledata.Hold, error) {
	holds, err := moduledata.Holds(ctx, q)
	if hold, held := holds[r.Module]; held && !hold.IsRemoval() && (r.ID == 0 || r.ID > hold.AfterRelease) {
		return &hold, nil
	}
	return nil, err
}

// mustWait reports whether a queued release waits for an earlier operation. The releases of a restore or move pass those
// that wait for it.
func (r *runner) mustWait(ctx context.Context) (bool, error) {
	hold, err := holdOn(ctx, r.tx, r.release)
	if err != nil || (hold != nil && r.WithData) {
		return false, err
	}
	ahead, err := releasesAhead(ctx, r.tx, r.release)
	return r.noteWait(hold, ahead), err
}

// noteWait records what the release waits for and its position, and reports whether it waits.
func (r *release) noteWait(hold *moduledata.Hold, ahead []api.Release) bool {
	switch {
	case hold != nil:
		r.Message = "waiting for " + hold.String()
	case len(ahead) == 0:
		return false
	case r.Kind == api.ReleasePush: // its operator may not be allowed to read the module
		r.Message = fmt.Sprintf("waiting for release %d", ahead[0].ID)
	default:
		r.Message = "waiting for " + ahead[0].Name()
	}
	r.Position = 1
	for _, earlier := range ahead {
		if earlier.State == api.ReleaseQueued {
			r.Position++
		}
	}
	return true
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
	return &api.Error{Code: api.CodeConflict, Message: r.Name() + " is a step of " + hold.String(), Remedy: hold.Remedy()}
}

// checkNotRemoved refuses to deploy or start a module that is being removed, also as another module's provider.
func (p *planner) checkNotRemoved(ctx context.Context, q extension.Queryer) error {
	removals, err := moduledata.Removals(ctx, q)
	if err != nil {
		return err
	}
	if hold, held := removals[p.Module]; held && p.Kind != api.ReleaseScale {
		return hold.Refusal(p.Module)
	}
	for _, s := range p.steps {
		starts := s.Kind == api.StepReplica || (s.Install && !s.cleansUp())
		if hold, held := removals[s.Module]; held && starts {
			return hold.Refusal(s.Module)
		}
	}
	return nil
}
