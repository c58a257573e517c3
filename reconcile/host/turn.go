package host

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// slowCheck is how long a module's outcome waits for the periodic health checks of its resources.
const slowCheck = 200 * time.Millisecond

// moduleTurn is one turn of a module's runner. It updates the module, and reports the result.
type moduleTurn struct {
	*runner.Turn
	host *Host
	loop *nodeLoop
}

func (t *moduleTurn) take(ctx context.Context) runner.Result {
	if !t.Applies {
		t.host.statuses.refreshModule(t.Current, t.Module, t.takeSurveyed(), true)
		return runner.Done
	}
	stopRefreshing := t.refreshPeriodically()
	u, err := t.update(ctx)
	if err == nil {
		err = t.handOverToDeclaredBinary(ctx, u)
	}
	stopRefreshing()
	if errors.Is(err, ErrHandover) {
		t.loop.handOver.Store(true)
	}
	if errors.Is(err, ErrHandover) || t.Current.Err() != nil {
		return runner.Interrupted
	}
	if err != nil {
		t.host.log.Warn("failed to observe a module", "module", t.Module, "error", err)
		u.recordFailure(t.Module, resourceFailure{cause: err.Error()})
	}
	if u.mayHaveChanged() {
		defer trySignal(t.loop.choresDue)
	}
	return t.report(u, err)
}

// update plans and runs the module's update under its lock. The update is nil only if the turn was interrupted.
func (t *moduleTurn) update(ctx context.Context) (*moduleUpdate, error) {
	h := t.host
	if err := t.awaitGate(); err != nil {
		return nil, err
	}
	done := t.Note("a restart, backup or restore of the module")
	unlock, err := h.runners.Lock(t.Current, t.Module)
	done()
	if err != nil {
		return nil, err
	}
	defer unlock()
	u, err := h.planModule(ctx, *h.node.currentDeclaration(), t.Module, h.node.rolledBackModules(), t.takeSurveyed())
	if err != nil {
		return u, err
	}
	if len(u.steps) > 0 {
		h.log.Info("updating module", "module", t.Module, "generation", u.declaration.Generation, "steps", len(u.steps))
	}
	u.adoptUnrecordedResources()
	u.apply(ctx, t.Turn)
	u.recordEarlierRollback()
	u.removeUnusedNetworks(ctx)
	return u, nil
}

// takeSurveyed returns the module's share of the last survey, or nil if that may be out of date.
func (t *moduleTurn) takeSurveyed() *containerListing {
	h := t.host
	h.node.mu.Lock()
	defer h.node.mu.Unlock()
	record := h.node.modules.get(t.Module)
	listing := record.surveyed
	record.surveyed = nil
	if listing == nil || listing.err != nil || t.Notified || !h.runners.UntouchedSince(t.Module, listing.started) {
		return nil
	}
	return listing
}

// refreshPeriodically keeps the module's statuses current during a long update, until stop is called.
func (t *moduleTurn) refreshPeriodically() (stop func()) {
	ctx, cancel := context.WithCancel(t.Current)
	var running sync.WaitGroup
	running.Go(func() {
		for backoff.Sleep(ctx, t.host.waits.Poll/2) {
			t.host.statuses.refreshModule(ctx, t.Module, nil, true)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// report publishes the update's failures, the statuses of the resources, and then the outcome, so that no report has an outcome with
// older statuses.
func (t *moduleTurn) report(u *moduleUpdate, observeErr error) runner.Result {
	h := t.host
	failures := u.allFailures()
	t.SetReady(u.readiness())
	t.Reach(runner.Finished)
	h.node.mu.Lock()
	if t.Current.Err() == nil {
		h.node.modules.get(t.Module).setResult(failures, observeErr)
	}
	isFirstAttempt := !h.node.state.hasOutcome(t.Module)
	earlierWarning := h.node.state.Modules[t.Module].Warning
	h.node.mu.Unlock()

	outcome := moduleOutcome(u.declaration, failures)
	outcome.Warning = cmp.Or(u.warning, earlierWarning)
	checking, done := context.WithCancel(t.Current)
	var early sync.WaitGroup
	early.Go(func() {
		if isFirstAttempt && backoff.Sleep(checking, slowCheck) {
			h.statuses.refreshModule(t.Current, t.Module, nil, false)
			t.recordOutcome(outcome)
		}
	})
	listing := u.listing
	if u.mayHaveChanged() {
		listing = nil
	}
	h.statuses.refreshModule(t.Current, t.Module, listing, true)
	done()
	early.Wait()
	t.recordOutcome(outcome)
	if summarizeFailures(u.declaration, failures).outcome == OutcomeFailed {
		return runner.Failed
	}
	return runner.Done
}

// recordOutcome stores the module's outcome for the next report, which also saves it to disk.
func (t *moduleTurn) recordOutcome(outcome schema.ModuleStatus) {
	h := t.host
	h.node.mu.Lock()
	defer h.node.mu.Unlock()
	if h.node.isCurrent(t.Turn) && !reflect.DeepEqual(h.node.state.Modules[t.Module], outcome) {
		h.node.state.Modules[t.Module] = outcome
		trySignal(h.resultDue)
	}
}
