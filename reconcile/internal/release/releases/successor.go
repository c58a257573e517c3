package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// IsOutdated reports whether a release is sending another version than a deploy of the given build would. manifest is empty for the
// module's desired build.
func IsOutdated(ctx context.Context, q extension.Queryer, id int64, manifest string) (bool, error) {
	r, err := load(ctx, q, id)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(r.Plan, func(s step) bool { return s.Kind == api.StepReplica })
	if r.Done() || !r.provesVersion() || i < 0 {
		return false, nil
	}
	if manifest != "" && manifest != r.Manifest {
		return true, nil
	}
	node := r.Plan[i].Node
	nodes, err := delivery.ReadPushedBriefly(ctx, q, []string{node})
	if err != nil {
		return false, err
	}
	return !parts.SameModule(nodes[node].Wanted, r.Targets[node].State, r.Module), nil
}

// endPredecessor ends the only release that r waits for, if r has a newer version and the other waits for a health check or a soak.
// It reports whether it did.
func (r *runner) endPredecessor(ctx context.Context) (bool, error) {
	if !r.provesVersion() || r.KeepBuild || r.Position != 1 {
		return false, nil
	}
	ahead, err := releasesAhead(ctx, r.tx, r.release)
	if err != nil {
		return false, err
	}
	if len(ahead) != 1 || ahead[0].Kind != api.ReleaseDeploy {
		return false, nil
	}
	stored, err := load(ctx, r.tx, ahead[0].ID)
	if err != nil {
		return false, err
	}
	if !stored.yieldsTo(r.release) {
		return false, nil
	}
	reported, err := r.hasUnreadOutcome(ctx, stored)
	if err != nil {
		return false, err
	}
	if reported { // the handover would restore a replica that may have passed its health check
		return false, nil
	}
	return true, r.newRunner(stored).handOver(ctx, r.release)
}

// hasUnreadOutcome reports whether a node has reported the result of a replica for which a release still waits.
func (p *pass) hasUnreadOutcome(ctx context.Context, r *release) (bool, error) {
	for _, s := range r.Plan {
		if s.Kind != api.StepReplica || s.State != api.StepRunning || s.Confirmed || s.Generation == 0 {
			continue
		}
		node, err := p.cache.get(ctx, p.tx, s.Node)
		if err != nil {
			return false, err
		}
		if outcome, _ := node.OutcomeIn(s.Module, s.Generation); outcome != "" {
			return true, nil
		}
	}
	return false, nil
}

// yieldsTo reports whether a later release may end r now. It must replace every replica that r has sent.
func (r *release) yieldsTo(later *release) bool {
	running := r.findStep(api.StepReplica, api.StepRunning)
	awaitsReplica := running != nil || !r.UnreadySince.IsZero()
	if !awaitsReplica || !r.provesVersion() || r.Failure != "" || r.OverruledBy != "" || r.committed() || len(r.Part.Partners) > 0 {
		return false
	}
	if r.KeepBuild && running != nil && running.Confirmed { // its change of the config would be undone, and it ends soon
		return false
	}
	differs := false
	for _, s := range r.Plan {
		if s.Kind != api.StepReplica || s.Generation == 0 {
			continue
		}
		next := later.Targets[s.Node]
		if !next.Changes(r.Module) {
			return false
		}
		differs = differs || !parts.SameModule(r.Targets[s.Node].State, next.State, r.Module)
	}
	return differs
}

// handOver ends a release in favour of a newer version. A replica that serves stays until its successor replaces it, or fails and
// restores it. One that has not passed its health check is restored at once, which frees its node for a restore point or a job.
func (r *runner) handOver(ctx context.Context, successor *release) error {
	r.Successor = successor.ID
	r.OverruledBy = successor.By
	r.CancelledBy = successor.By
	r.skipRemaining("it gave way to " + successor.Name())
	undo := r.undoSteps()
	serves := func(s step) bool { return s.Module == r.Module && !s.Unconfirmed }
	first := len(r.Plan)
	for _, s := range undo {
		if serves(s) || (s.Module != r.Module && slices.ContainsFunc(undo, serves)) {
			s.Undoes = r.contentToUndo(s)
			successor.Inherited = append(successor.Inherited, s)
			continue
		}
		s.start()
		r.Plan = append(r.Plan, s)
	}
	out := newSendQueue(r)
	out.addStarted(r)
	if err := out.send(ctx); err != nil {
		return err
	}
	for i := first; i < len(r.Plan); i++ {
		r.Plan[i].State = api.StepDeferred
		r.Plan[i].Message = "the newer version follows"
	}
	if err := r.finish(ctx); err != nil {
		return err
	}
	return r.store(ctx, r)
}

// contentToUndo returns the [parts.Set.Content] that a restore step expects on its node.
func (r *release) contentToUndo(s step) string {
	if s.Undoes != "" {
		return s.Undoes
	}
	return r.Targets[s.Node].State.Content(s.Module)
}

// undoSteps returns the steps that return to the last version that has succeeded: those for the release's own changes, and those
// that it has inherited.
func (r *release) undoSteps() []step {
	steps := restoreSteps(r.Plan)
	for _, inherited := range r.Inherited {
		i := slices.IndexFunc(steps, func(s step) bool { return s.Node == inherited.Node && s.Module == r.Module })
		if i >= 0 && inherited.Module == r.Module {
			steps[i].Before = inherited.Before
			steps[i].Unconfirmed = false // the node may be serving the overruled version
			continue
		}
		steps = append(steps, inherited)
	}
	isReplica := func(s step) bool { return s.Module == r.Module }
	providers := slices.DeleteFunc(slices.Clone(steps), isReplica)
	return append(providers, slices.DeleteFunc(steps, func(s step) bool { return !isReplica(s) })...)
}

// lastSucceeded replaces the versions that an overruled release has left on its nodes.
func (r *release) lastSucceeded(deployed parts.Versions) {
	for _, s := range r.Inherited {
		switch {
		case s.Module != r.Module:
		case s.Before.Has(r.Module):
			deployed[s.Node] = s.Before.Version(r.Module)
		default:
			delete(deployed, s.Node)
		}
	}
}
