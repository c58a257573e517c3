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
	*converger
	loop *nodeLoop
}

func (t *moduleTurn) take(ctx context.Context) runner.Result {
	if !t.Applies {
		t.statuses.refreshModule(t.Current, t.Module, t.takeSurveyed(), true)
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
		t.log.Warn("failed to observe a module", "module", t.Module, "error", err)
		u.recordFailure(t.Module, resourceFailure{cause: err.Error()})
	}
	if u.mayHaveChanged() {
		defer trySignal(t.loop.choresDue)
	}
	if u.cleansUpLater {
		t.setCleaningUp(true)
		defer t.setCleaningUp(false)
		defer t.removeOldVersion(ctx, u)
	}
	return t.report(u, err)
}

func (t *moduleTurn) setCleaningUp(value bool) {
	t.node.mu.Lock()
	defer t.node.mu.Unlock()
	t.node.modules.get(t.Module).isCleaningUp = value
}

func (t *moduleTurn) removeOldVersion(ctx context.Context, u *moduleUpdate) {
	unlock, err := t.runners.Lock(t.Current, t.Module)
	if err != nil { // the next turn does it
		return
	}
	defer unlock()
	u.removeUnusedResources(ctx, true)
	u.removeUnusedNetworks(ctx)
}

// update plans and runs the module's update under its lock. The update is nil only if the turn was interrupted.
func (t *moduleTurn) update(ctx context.Context) (*moduleUpdate, error) {
	if err := t.awaitGate(); err != nil {
		return nil, err
	}
	done := t.Note("a restart, backup or restore of the module")
	unlock, err := t.runners.Lock(t.Current, t.Module)
	done()
	if err != nil {
		return nil, err
	}
	defer unlock()
	u, err := t.updater.planUpdate(ctx, *t.node.currentDeclaration(), t.Module, t.node.rolledBackModules(), t.takeSurveyed())
	if err != nil {
		return u, err
	}
	if len(u.steps) > 0 {
		t.log.Info("updating module", "module", t.Module, "generation", u.declaration.Generation, "steps", len(u.steps))
	}
	u.adoptUnrecordedResources()
	u.apply(ctx, t.Turn)
	u.recordEarlierRollback()
	u.removeUnusedNetworks(ctx)
	return u, nil
}

// takeSurveyed returns the module's share of the last survey, or nil if that may be out of date.
func (t *moduleTurn) takeSurveyed() *containerListing {
	t.node.mu.Lock()
	defer t.node.mu.Unlock()
	record := t.node.modules.get(t.Module)
	listing := record.surveyed
	record.surveyed = nil
	if listing == nil || listing.err != nil || t.Notified || !t.runners.UntouchedSince(t.Module, listing.started) {
		return nil
	}
	return listing
}

// refreshPeriodically keeps the module's statuses current during a long update, until stop is called.
func (t *moduleTurn) refreshPeriodically() (stop func()) {
	ctx, cancel := context.WithCancel(t.Current)
	var running sync.WaitGroup
	running.Go(func() {
		for backoff.Sleep(ctx, t.waits.Poll/2) {
			t.statuses.refreshModule(ctx, t.Module, nil, true)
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
	failures := u.allFailures()
	t.SetReady(u.readiness())
	t.Reach(runner.Finished)
	t.node.mu.Lock()
	if t.Current.Err() == nil {
		t.node.modules.get(t.Module).setResult(failures, observeErr)
	}
	isFirstAttempt := !t.node.state.hasOutcome(t.Module)
	earlierWarning := t.node.state.Modules[t.Module].Warning
	t.node.mu.Unlock()

	outcome := moduleOutcome(u.declaration, failures)
	outcome.Warning = cmp.Or(u.warning, earlierWarning)
	checking, done := context.WithCancel(t.Current)
	var early sync.WaitGroup
	early.Go(func() {
		if isFirstAttempt && backoff.Sleep(checking, slowCheck) {
			t.statuses.refreshModule(t.Current, t.Module, nil, false)
			t.recordOutcome(outcome, u.trial.Phase)
		}
	})
	listing := u.listing
	if u.mayHaveChanged() {
		listing = nil
	}
	t.statuses.refreshModule(t.Current, t.Module, listing, true)
	done()
	early.Wait()
	t.recordOutcome(outcome, u.trial.Phase)
	if summarizeFailures(u.declaration, failures).outcome == OutcomeFailed {
		return runner.Failed
	}
	return runner.Done
}

// recordOutcome stores the module's outcome for the next report, which also saves it to disk.
func (t *moduleTurn) recordOutcome(outcome schema.ModuleStatus, phase trialPhase) {
	t.node.mu.Lock()
	defer t.node.mu.Unlock()
	if t.node.isCurrent(t.Turn) {
		t.node.endTrial(t.Module, phase, outcome.Outcome)
	}
	if t.node.isCurrent(t.Turn) && !reflect.DeepEqual(t.node.state.Modules[t.Module], outcome) {
		t.node.state.Modules[t.Module] = outcome
		trySignal(t.resultDue)
	}
}
