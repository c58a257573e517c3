package host

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// Converge gives each module one attempt to apply its part of the current declaration, and returns the node's outcome. If a newer
// declaration arrives meanwhile, Converge applies that one too.
func (h *Host) Converge(ctx context.Context) (outcome, cause string, err error) {
	if h.currentDeclaration() == nil {
		return "", "", nil
	}
	loop := h.newNodeLoop()
	defer loop.turns.Wait()
	loop.requestAll(ctx)

	var polling sync.WaitGroup
	defer polling.Wait()
	untilSettled, stop := context.WithCancel(ctx)
	defer stop()
	polling.Go(func() { loop.poll(untilSettled, nil) })
	if err := loop.turns.Run(ctx, loop.settle); err != nil {
		return OutcomeFailed, err.Error(), err
	}
	return loop.result.outcome, loop.result.cause, loop.err
}

// nodeLoop gives the runners their turns, and derives the node's outcome from their results.
type nodeLoop struct {
	host      *Host
	turns     *runner.Dispatcher
	choresDue chan struct{}
	handOver  atomic.Bool // a turn has prepared a new host binary

	// settle sets these.
	declaration *schema.Declaration
	attempts    int64
	result      applyResult
	err         error // why a module could not be observed
}

func (h *Host) newNodeLoop() *nodeLoop {
	l := &nodeLoop{host: h, choresDue: make(chan struct{}, 1)}
	l.turns = &runner.Dispatcher{Set: h.runners, Take: func(ctx context.Context, turn *runner.Turn) runner.Result {
		return (&moduleTurn{Turn: turn, host: h, loop: l}).take(ctx)
	}}
	return l
}

// run keeps the modules converged until ctx is done, or another host process must take over.
func (l *nodeLoop) run(ctx context.Context) error {
	h := l.host
	var background sync.WaitGroup
	defer background.Wait()
	defer l.turns.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.turns.Retries = true

	if h.currentDeclaration() == nil {
		h.markStarted()
	}
	if !h.awaitDeclaration(ctx) {
		return nil
	}
	if !h.restarting.Load() {
		l.requestAll(ctx)
	}
	background.Go(func() { l.poll(ctx, h.surveyDue) })
	background.Go(func() { l.doChores(ctx) })

	start, restart := h.runners.Mark(), int64(-1)
	mustExit := func() bool {
		l.settle()
		if !h.started.Load() && h.runners.Answered(start) && h.canObserveModules() {
			h.markStarted()
		}
		if h.restarting.Load() && restart < 0 {
			restart = h.runners.Mark()
		}
		return l.handOver.Load() || (restart >= 0 && h.runners.Answered(restart))
	}
	if l.turns.Run(ctx, mustExit) == nil {
		return ErrHandover
	}
	return nil
}

// requestAll asks for a new result from every module that the node has or should have.
func (l *nodeLoop) requestAll(ctx context.Context) {
	l.host.updateFirewall(ctx)
	modules := l.host.survey(ctx)
	l.host.runners.RetryFailed()
	l.host.runners.Request(modules...)
}

// poll gives every idle module a turn, periodically and when due is signalled, until ctx is done.
func (l *nodeLoop) poll(ctx context.Context, due chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(l.host.waits.Poll):
		case <-due:
			time.Sleep(l.host.waits.Debounce)
		}
		if modules := l.host.survey(ctx); ctx.Err() == nil {
			l.host.runners.Poll(modules...)
		}
		trySignal(l.choresDue)
	}
}

// settle records the node's outcome if no runner is pending, and reports whether that is so.
func (l *nodeLoop) settle() bool {
	h := l.host
	h.mu.Lock()
	d := h.declaration
	settled, attempts := h.runners.Settled()
	if !settled || d == nil || (d == l.declaration && attempts == l.attempts) {
		h.mu.Unlock()
		return settled
	}
	failures := h.modules.allFailures()
	l.err = h.modules.firstError()
	h.forgetRemovedModules()
	h.mu.Unlock()

	if d != l.declaration {
		trySignal(l.choresDue)
	}
	l.declaration = d
	l.attempts = attempts
	l.result = summarizeFailures(*d, failures)
	h.callFaultInjectionHook(PointSettled)
	h.recordOutcome(*d, l.result)
	return true
}

// doChores does the work that belongs to no module, until ctx is done.
func (l *nodeLoop) doChores(ctx context.Context) {
	h := l.host
	var pruner autoPruner
	var guarded *schema.Declaration
	releasedVolumes := map[string]bool{}
	defer h.prefetcher.stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.choresDue:
		}
		if d := h.currentDeclaration(); d != guarded { // a removed port closes without waiting for the firewall's watch
			guarded = d
			h.updateFirewall(ctx)
		}
		h.prefetcher.follow(ctx, h, h.currentDeclaration())
		if err := h.holdUnusedVolumes(ctx, releasedVolumes); err != nil && ctx.Err() == nil {
			h.log.Warn("failed to protect unused volumes from the engine's pruning", "error", err)
		}
		h.supervisor.TrimLogs()
		pruner.pruneIfDue(ctx, h)
	}
}

// awaitDeclaration returns true once the host has a declaration or must restart, and false if ctx is done first.
func (h *Host) awaitDeclaration(ctx context.Context) bool {
	for {
		changed := h.runners.Changed()
		if h.currentDeclaration() != nil || h.restarting.Load() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// forgetRemovedModules drops the runners of the modules that are gone. Their outcomes stay until a later declaration has one, because
// the controller may not have read them. The caller holds h.mu.
func (h *Host) forgetRemovedModules() {
	before := h.runners.Modules()
	if h.state.Outcome == "" {
		maps.DeleteFunc(h.state.Modules, func(module string, _ schema.ModuleStatus) bool { return !before[module] })
	}
	h.runners.ForgetExcept(declaredModules(*h.declaration))
	h.modules.keepOnly(h.runners.Modules())
}

// recordOutcome stores the outcome of applying d only if d is still the newest declaration, because the
// host's reports describe the newest one. A success updates the last applied generation either way.
func (h *Host) recordOutcome(d schema.Declaration, result applyResult) {
	s := h.snapshotState()
	changesResult := s.isCurrent(d) && result != applyResult{outcome: s.Outcome, cause: s.Cause, resource: s.FailedResource}
	changesApplied := result.outcome == OutcomeApplied && s.Epoch == d.Epoch && s.Applied != d.Generation
	if !changesResult && !changesApplied {
		return
	}
	h.updateState(func(s *state) {
		if result.outcome == OutcomeApplied && s.Epoch == d.Epoch {
			s.Applied, s.AppliedHash = d.Generation, d.Hash
		}
		if s.isCurrent(d) {
			s.Outcome, s.Cause, s.FailedResource = result.outcome, result.cause, result.resource
		}
	})
	h.log.Info("all modules have an outcome", "node", d.Node, "generation", d.Generation, "outcome", result.outcome, "cause", result.cause)
	trySignal(h.resultDue)
}
