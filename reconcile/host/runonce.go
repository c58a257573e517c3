package host

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// hasCompletedRun reports whether this definition of a run-once container has exited with 0. The record
// outlives the container, which a rollback or `docker container prune` may remove.
func (h *Host) hasCompletedRun(w Wanted) bool {
	return w.RunOnce && w.Spec != "" && (h.releases.findResource(w.ID).Spec == w.Spec || h.snapshotState().Completed[w.ID] == w.Spec)
}

// observeRunOnce adjusts an observed item so that a completed run is never repeated, and a failed one is
// repeated once per generation.
func (h *Host) observeRunOnce(w Wanted, s machineSnapshot) Item {
	item, c, state := s.observed.Items[w.ID], s.containers[w.ID], h.snapshotState()
	ofThisGeneration := c.Labels[engine.LabelGeneration] == strconv.FormatInt(state.Seen, 10) &&
		c.Labels[engine.LabelEpoch] == strconv.FormatInt(state.Epoch, 10)
	switch {
	case h.hasCompletedRun(w):
		return Item{Type: schema.TypeContainer, Spec: w.Spec, Made: true, Ended: true}
	case item.Spec != w.Spec:
	case item.Ended && c.ExitCode != 0 && !ofThisGeneration && !state.FailedRuns[w.ID]:
		item.Spec = unknownSpec
	default:
		item.Unproven = true
	}
	return item
}

// awaitCompletion waits until a run-once container exits, and records the result. During the startup grace,
// a failed run is repeated with exponential backoff.
func (u *moduleUpdate) awaitCompletion(ctx context.Context, w Wanted, id string) error {
	retryUntil, delay := time.Now().Add(u.startupGrace(w)), 2*time.Second
	for {
		c, err := u.engine.Inspect(ctx, id)
		switch {
		case err != nil:
			return err
		case !hasFinished(c) && c.Status != "dead":
		case c.ExitCode == 0:
			u.updateState(func(s *state) { s.Completed[w.ID] = w.Spec })
			return nil
		case !time.Now().Before(retryUntil) || u.reason.Load() != nil:
			u.updateState(func(s *state) { s.FailedRuns[w.ID] = s.isCurrent(u.declaration) })
			return fmt.Errorf("exited with code %d", c.ExitCode)
		case time.Since(c.Finished) >= delay:
			u.log.Info("repeating a failed run, because its login may not exist yet", "resource", w.ID, "code", c.ExitCode)
			delay = min(2*delay, 15*time.Second)
			if err := u.startContainer(ctx, id); err != nil {
				return err
			}
		}
		if !backoff.Sleep(ctx, sampleInterval) {
			return ctx.Err()
		}
	}
}

// clearCompletedRuns drops the module's completion records once its release has them, or it is unassigned.
func (u *moduleUpdate) clearCompletedRuns() {
	for id, spec := range u.snapshotState().Completed {
		if w, declared := findWanted(u.resources, id); schema.ModuleOf(id) == u.module && (!declared || w.Spec == spec) {
			u.updateState(func(s *state) { delete(s.Completed, id) })
		}
	}
}
