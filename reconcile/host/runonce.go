package host

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// runOnceContainerSucceeded reports whether the run-once container w, in its current version, has already
// exited with code 0. It consults the host's saved state, because a rollback or `docker container prune` may
// have removed the container.
func (n *nodeState) runOnceContainerSucceeded(w DesiredResource) bool {
	return w.RunOnce && w.Spec != "" && (n.releases.findResource(w.ID).Spec == w.Spec || n.snapshotState().Completed[w.ID] == w.Spec)
}

// observeRunOnceContainer returns the state of a run-once container, from which [Plan] decides whether to run
// it again. A successful container counts as up to date and is not rerun. A failed container counts as
// outdated once a push changes or retries its module, so each such push retries it once.
func (ob *observer) observeRunOnceContainer(w DesiredResource, s machineSnapshot) Item {
	item, c, state := s.observed.Items[w.ID], s.containers[w.ID], ob.node.snapshotState()
	ofThisGeneration := c.Labels[engine.LabelGeneration] == strconv.FormatInt(state.Seen, 10) &&
		c.Labels[engine.LabelEpoch] == strconv.FormatInt(state.Epoch, 10)
	switch {
	case ob.node.runOnceContainerSucceeded(w):
		return Item{Type: schema.TypeContainer, Spec: w.Spec, Made: true, Ended: true}
	case item.Spec != w.Spec:
	case item.Ended && c.ExitCode != 0 && !ofThisGeneration && !state.FailedRuns[w.ID]:
		item.Spec = unknownSpec
	default:
		item.Unproven = true
	}
	return item
}

// awaitRunOnceExit waits until a run-once container exits, and records the result. During the startup grace
// period, a failed run is retried with exponential backoff.
func (u *moduleUpdate) awaitRunOnceExit(ctx context.Context, w DesiredResource, id string) error {
	retryUntil, delay := time.Now().Add(u.startupGrace(w)), u.waits.FirstRunOnceRetry
	for {
		c, err := u.engine.Inspect(ctx, id)
		switch {
		case err != nil:
			return err
		case !hasFinished(c) && c.Status != "dead":
		case c.ExitCode == 0:
			u.node.updateState(func(s *state) { s.Completed[w.ID] = w.Spec })
			return nil
		case !time.Now().Before(retryUntil) || u.reason.Load() != nil:
			u.node.updateState(func(s *state) { s.FailedRuns[w.ID] = u.node.isCurrent(u.turn) })
			return containerRunState(u.engine.WithExitCause(ctx, c)).exitError()
		case time.Since(c.Finished) >= delay:
			u.log.Info("retrying a failed run-once container, because its provider may not have created its account yet", "resource", w.ID, "code", c.ExitCode)
			delay = min(2*delay, u.waits.MaxRunOnceRetry)
			if err := u.startContainer(ctx, id); err != nil {
				return err
			}
		}
		if !backoff.Sleep(ctx, sampleInterval) {
			return ctx.Err()
		}
	}
}

// pruneRunOnceRecords deletes the completion records of the module's run-once containers. The records are
// redundant after a successful update: the host has saved the module's last working version, and treats every
// run-once container in that version as completed.
func (u *moduleUpdate) pruneRunOnceRecords() {
	for id, spec := range u.node.snapshotState().Completed {
		if w, declared := findResourceByID(u.resources, id); schema.ModuleOf(id) == u.module && (!declared || w.Spec == spec) {
			u.node.updateState(func(s *state) { delete(s.Completed, id) })
		}
	}
}

// hasRunOnceStep reports whether any planned step starts or resumes a run-once container. Such a step has no
// time limit.
func (p *modulePlan) hasRunOnceStep() bool {
	return slices.ContainsFunc(p.steps, func(step Step) bool {
		w, _ := findResourceByID(p.resources, step.ID)
		return w.RunOnce
	})
}
