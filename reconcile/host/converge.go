package host

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// Converge gives each module one attempt to apply its part of the current declaration, and returns the node's outcome. If a newer
// declaration arrives meanwhile, Converge applies that one too.
func (h *Host) Converge(ctx context.Context) (outcome, cause string, err error) {
	if h.node.currentDeclaration() == nil {
		return "", "", nil
	}
	loop := h.converger.newNodeLoop()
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

// converger has the parts of the host that the runners and their loop use.
type converger struct {
	*environment
	firewall    *firewallState
	gate        *dataGate
	node        *nodeState
	prefetcher  *imagePrefetcher
	pruner      *artifactPruner
	runners     *runner.Set
	statuses    *statusBoard
	supervisor  *services.Supervisor
	surveyDue   chan struct{}
	surveyor    *surveyor
	updater     *updater
	upgrader    *upgrader
	volumeStore *volumeStore
}

// nodeLoop gives the runners their turns, and derives the node's outcome from their results.
type nodeLoop struct {
	*converger
	turns     *runner.Dispatcher
	choresDue chan struct{}
	handOver  atomic.Bool // a turn has prepared a new host binary

	// settle sets these.
	declaration *schema.Declaration
	attempts    int64
	result      applyResult
	err         error // why a module could not be observed
}

func (cv *converger) newNodeLoop() *nodeLoop {
	l := &nodeLoop{converger: cv, choresDue: make(chan struct{}, 1)}
	l.turns = &runner.Dispatcher{Set: cv.runners, Take: func(ctx context.Context, turn *runner.Turn) runner.Result {
		return (&moduleTurn{Turn: turn, converger: cv, loop: l}).take(ctx)
	}}
	return l
}

// run keeps the modules converged until ctx is done, or another host process must take over.
func (l *nodeLoop) run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	defer l.turns.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.turns.Retries = true

	if l.node.currentDeclaration() == nil {
		l.upgrader.markStarted()
	}
	if !l.awaitDeclaration(ctx) {
		return nil
	}
	if l.upgrader.restarting.Load() {
		return ErrHandover
	}
	l.requestAll(ctx)
	background.Go(func() { l.poll(ctx, l.surveyDue) })
	background.Go(func() { l.doChores(ctx) })

	start, restart := l.runners.Mark(), int64(-1)
	mustExit := func() bool {
		l.settle()
		if !l.upgrader.started.Load() && l.runners.AnsweredOrWaiting(start) && l.node.canObserveModules() {
			l.upgrader.markStarted()
		}
		if l.upgrader.restarting.Load() && restart < 0 {
			restart = l.runners.Mark()
		}
		return l.handOver.Load() || (restart >= 0 && l.runners.Answered(restart))
	}
	if l.turns.Run(ctx, mustExit) {
		return ErrHandover
	}
	return nil
}

// requestAll asks for a new result from every module that the node has or should have.
func (l *nodeLoop) requestAll(ctx context.Context) {
	l.firewall.updateFirewall(ctx)
	modules := l.surveyor.survey(ctx)
	l.runners.RetryFailed()
	l.runners.Request(modules...)
}

// poll gives every idle module a turn, periodically and when due is signalled, until ctx is done.
func (l *nodeLoop) poll(ctx context.Context, due chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(l.waits.Poll):
		case <-due:
			time.Sleep(l.waits.Debounce)
		}
		if modules := l.surveyor.survey(ctx); ctx.Err() == nil {
			l.runners.Poll(modules...)
		}
		trySignal(l.choresDue)
	}
}

// settle records the node's outcome if no runner is pending, and reports whether that is so.
func (l *nodeLoop) settle() bool {
	l.node.mu.Lock()
	d := l.node.declaration
	settled, attempts := l.runners.Settled()
	if !settled || d == nil || (d == l.declaration && attempts == l.attempts) {
		l.node.mu.Unlock()
		return settled
	}
	failures := l.node.modules.allFailures()
	l.err = l.node.modules.firstError()
	l.node.forgetRemovedModules()
	l.node.mu.Unlock()

	if d != l.declaration {
		trySignal(l.choresDue)
	}
	l.declaration = d
	l.attempts = attempts
	l.result = summarizeFailures(*d, failures)
	l.callFaultInjectionHook(PointSettled)
	l.node.recordOutcome(*d, l.result)
	return true
}

// doChores does the work that belongs to no module, until ctx is done.
func (l *nodeLoop) doChores(ctx context.Context) {
	var auto autoPruner
	var guarded *schema.Declaration
	releasedVolumes := map[string]bool{}
	defer l.prefetcher.stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.choresDue:
		}
		if d := l.node.currentDeclaration(); d != guarded { // a removed port closes without waiting for the firewall's watch
			guarded = d
			l.firewall.updateFirewall(ctx)
		}
		l.prefetcher.follow(ctx, l.node.currentDeclaration())
		if err := l.volumeStore.holdUnusedVolumes(ctx, releasedVolumes); err != nil && ctx.Err() == nil {
			l.log.Warn("failed to protect unused volumes from the engine's pruning", "error", err)
		}
		l.supervisor.TrimLogs()
		auto.pruneIfDue(ctx, l.pruner)
	}
}

// awaitDeclaration returns true once the host has a declaration or must restart, and false if ctx is done first.
func (cv *converger) awaitDeclaration(ctx context.Context) bool {
	for {
		changed := cv.runners.Changed()
		if cv.node.currentDeclaration() != nil || cv.upgrader.restarting.Load() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
