package host

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// Converge gives each module one attempt to apply its part of the current declaration, and returns the node's outcome. If a newer
// declaration arrives meanwhile, Converge applies that one too.
func (h *Host) Converge(ctx context.Context) (outcome, cause string, err error) {
	if h.node.currentDeclaration() == nil {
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
	if !loop.turns.Run(ctx, loop.settle) {
		return OutcomeFailed, ctx.Err().Error(), ctx.Err()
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

	if h.node.currentDeclaration() == nil {
		h.upgrader.markStarted()
	}
	if !h.awaitDeclaration(ctx) {
		return nil
	}
	if h.upgrader.restarting.Load() {
		return ErrHandover
	}
	l.requestAll(ctx)
	background.Go(func() { l.poll(ctx, h.surveyDue) })
	background.Go(func() { l.doChores(ctx) })

	start, restart := h.runners.Mark(), int64(-1)
	mustExit := func() bool {
		l.settle()
		if !h.upgrader.started.Load() && h.runners.AnsweredOrWaiting(start) && h.node.canObserveModules() {
			h.upgrader.markStarted()
		}
		if h.upgrader.restarting.Load() && restart < 0 {
			restart = h.runners.Mark()
		}
		return l.handOver.Load() || (restart >= 0 && h.runners.Answered(restart))
	}
	if l.turns.Run(ctx, mustExit) {
		return ErrHandover
	}
	return nil
}

// requestAll asks for a new result from every module that the node has or should have.
func (l *nodeLoop) requestAll(ctx context.Context) {
	l.host.firewall.updateFirewall(ctx)
	modules := l.host.surveyor.survey(ctx)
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
		if modules := l.host.surveyor.survey(ctx); ctx.Err() == nil {
			l.host.runners.Poll(modules...)
		}
		trySignal(l.choresDue)
	}
}

// settle records the node's outcome if no runner is pending, and reports whether that is so.
func (l *nodeLoop) settle() bool {
	h := l.host
	h.node.mu.Lock()
	d := h.node.declaration
	settled, attempts := h.runners.Settled()
	if !settled || d == nil || (d == l.declaration && attempts == l.attempts) {
		h.node.mu.Unlock()
		return settled
	}
	failures := h.node.modules.allFailures()
	l.err = h.node.modules.firstError()
	h.node.forgetRemovedModules()
	h.node.mu.Unlock()

	if d != l.declaration {
		trySignal(l.choresDue)
	}
	l.declaration = d
	l.attempts = attempts
	l.result = summarizeFailures(*d, failures)
	h.callFaultInjectionHook(PointSettled)
	h.node.recordOutcome(*d, l.result)
	return true
}

// doChores does the work that belongs to no module, until ctx is done.
func (l *nodeLoop) doChores(ctx context.Context) {
	h := l.host
	var auto autoPruner
	var guarded *schema.Declaration
	releasedVolumes := map[string]bool{}
	defer h.prefetcher.stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.choresDue:
		}
		if d := h.node.currentDeclaration(); d != guarded { // a removed port closes without waiting for the firewall's watch
			guarded = d
			h.firewall.updateFirewall(ctx)
		}
		h.prefetcher.follow(ctx, h.node.currentDeclaration())
		if err := h.volumeStore.holdUnusedVolumes(ctx, releasedVolumes); err != nil && ctx.Err() == nil {
			h.log.Warn("failed to protect unused volumes from the engine's pruning", "error", err)
		}
		h.supervisor.TrimLogs()
		auto.pruneIfDue(ctx, &h.pruner)
	}
}

// awaitDeclaration returns true once the host has a declaration or must restart, and false if ctx is done first.
func (h *Host) awaitDeclaration(ctx context.Context) bool {
	for {
		changed := h.runners.Changed()
		if h.node.currentDeclaration() != nil || h.upgrader.restarting.Load() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
