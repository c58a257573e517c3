package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// narrowBatch takes the first step out of a batch that has not started, and returns only that step, unless a replica outside
// the batch is serving. It is for the changes that no failing replica stops: a rollback, a scale, and the undoing of a deploy.
func (r *runner) narrowBatch(ctx context.Context, steps []step) ([]step, error) {
	mayStopServing := func(s step) bool { return s.State == api.StepPending && !s.Unconfirmed }
	if len(steps) <= 1 || steps[0].Batch == 0 || !slices.ContainsFunc(steps, mayStopServing) {
		return steps, nil
	}
	for _, s := range r.Plan {
		inBatch := slices.ContainsFunc(steps, func(member step) bool { return member.Node == s.Node })
		qualifies := s.State == api.StepDone || steps[0].Kind == api.StepRestore
		if s.Kind != api.StepReplica || inBatch || !qualifies || slices.Contains(r.unreachable, s.Node) {
			continue
		}
		if err := r.cache.load(ctx, r.tx, []string{s.Node}); err != nil {
			return nil, err
		}
		if r.cache.nodes[s.Node].Serves(s.Module) {
			return steps, nil
		}
	}
	steps[0].Batch = 0
	return steps[:1], nil
}

// awaitsBatch reports whether an unconfirmed restore must be awaited beyond its deadline, because no replica of its batch
// has been restored yet. The next step might otherwise stop the only replica that serves.
func (r *runner) awaitsBatch(s step) bool {
	members := slices.DeleteFunc(slices.Clone(r.Plan), func(other step) bool { return !s.SharesBatch(other.Step) })
	restored := slices.ContainsFunc(members, func(other step) bool { return other.State == api.StepDone })
	return len(members) > 1 && !restored && r.now.Before(s.Deadline.Add(stepTimeout))
}
