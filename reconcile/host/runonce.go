package host

import (
	"context"
	"fmt"
	"slices"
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

// hasRunOnceStep reports whether the pass starts or resumes a run-once container. Such a pass has no time limit.
func (p *pass) hasRunOnceStep() bool {
	return slices.ContainsFunc(p.steps, func(step Step) bool {
		w, _ := findWanted(p.wanted, step.ID)
		return w.RunOnce
	})
}

// repairWhileWaiting periodically repairs the modules whose updates have finished, until all have.
func (p *pass) repairWhileWaiting(ctx context.Context) {
	for _, u := range p.updates {
		for !u.finished.fired() {
			select {
			case <-u.finished.done:
			case <-time.After(pollInterval):
				p.repairFinishedModules(ctx)
				p.supervisor.TrimLogs()
			}
		}
	}
}

// repairFinishedModules runs a separate pass for the modules that p has applied or rolled back. Failed modules wait for the
// next full pass, because they may depend on an update that is still running. That pass also reports failed repairs.
func (p *pass) repairFinishedModules(ctx context.Context) {
	modules := slices.DeleteFunc(p.orderedModules(), func(module string) bool {
		u := p.updates[module]
		return u == nil || !u.finished.fired() || u.anyFailed() && p.rollbacksOf(p.declaration)[module] == rollback{}
	})
	repair, err := p.planPass(ctx, p.declaration)
	if err != nil {
		p.log.Warn("failed to plan repairs", "error", err)
		return
	}
	repair.updateOnly(ctx, p.current, modules...)
}
