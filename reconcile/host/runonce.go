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

// hasRunOnceSucceeded reports whether this definition of a run-once container has exited with code 0. The
// result is stored on disk, because a rollback or `docker container prune` may remove the container.
func (h *Host) hasRunOnceSucceeded(w DesiredResource) bool {
	return w.RunOnce && w.Spec != "" && (h.releases.findResource(w.ID).Spec == w.Spec || h.snapshotState().Completed[w.ID] == w.Spec)
}

// observeRunOnceContainer returns the observed state of a run-once container, adjusted to control when [Plan]
// runs it again. A successful run is never repeated. A failed run is retried once per push.
func (h *Host) observeRunOnceContainer(w DesiredResource, s machineSnapshot) Item {
	item, c, state := s.observed.Items[w.ID], s.containers[w.ID], h.snapshotState()
	ofThisGeneration := c.Labels[engine.LabelGeneration] == strconv.FormatInt(state.Seen, 10) &&
		c.Labels[engine.LabelEpoch] == strconv.FormatInt(state.Epoch, 10)
	switch {
	case h.hasRunOnceSucceeded(w):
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
			u.log.Info("retrying a failed run-once container, because its provider may not have created its account yet", "resource", w.ID, "code", c.ExitCode)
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

// pruneRunOnceRecords removes the module's entries from state.Completed, which records the run-once
// containers that have finished. It is called after a successful update. By then, the module's saved working
// version shows which containers have run, so the entries are redundant.
func (u *moduleUpdate) pruneRunOnceRecords() {
	for id, spec := range u.snapshotState().Completed {
		if w, declared := findResourceByID(u.resources, id); schema.ModuleOf(id) == u.module && (!declared || w.Spec == spec) {
			u.updateState(func(s *state) { delete(s.Completed, id) })
		}
	}
}

// hasRunOnceStep reports whether any planned step starts or resumes a run-once container, which may run for
// an unlimited time.
func (p *reconcilePass) hasRunOnceStep() bool {
	return slices.ContainsFunc(p.steps, func(step Step) bool {
		w, _ := findResourceByID(p.wanted, step.ID)
		return w.RunOnce
	})
}

// repairDriftUntilUpdatesFinish waits for all module updates to finish. That can take long if a module has a
// slow run-once container, so while waiting it periodically repairs drift in the modules whose updates are
// done.
func (p *reconcilePass) repairDriftUntilUpdatesFinish(ctx context.Context) {
	for _, u := range p.updates {
		for !u.finished.fired() {
			select {
			case <-u.finished.done:
			case <-time.After(pollInterval):
				p.reconcileFinishedModules(ctx)
				p.supervisor.TrimLogs()
			}
		}
	}
}

// reconcileFinishedModules repairs drift while the pass p waits for a run-once container. It runs an extra
// reconcile pass over the modules that p has already applied or rolled back. It skips failed modules, which
// may depend on an update that is still running. Failures in the extra pass are not reported until the next
// full pass.
func (p *reconcilePass) reconcileFinishedModules(ctx context.Context) {
	modules := slices.DeleteFunc(p.orderedModules(), func(module string) bool {
		u := p.updates[module]
		return u == nil || !u.finished.fired() || u.anyStepFailed() && p.rolledBackModules(p.declaration)[module] == rollbackReason{}
	})
	repair, err := p.planReconcilePass(ctx, p.declaration)
	if err != nil {
		p.log.Warn("failed to plan drift repairs while waiting for a run-once container", "error", err)
		return
	}
	repair.updateSelectedModules(ctx, p.current, modules...)
}
