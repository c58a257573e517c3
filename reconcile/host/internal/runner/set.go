package runner

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
)

// Set holds the runners of a node. It is safe for concurrent use.
type Set struct {
	waits       *timing.Waits
	waitsChange func()

	mu       sync.Mutex
	runners  map[string]*runner
	changed  chan struct{} // closed and replaced at each change
	sequence int64         // orders the requests
	attempts int64         // turns that have applied a module to the end
}

// runner is the schedule of one module. [Set.mu] guards its fields, except lock.
type runner struct {
	lock     chan struct{}
	users    int       // callers that hold the lock or wait for it
	unlocked time.Time // when the lock was last released, or the runner was created

	turn      *Turn // nil while idle
	requested int64 // the sequence number of the latest request
	answered  int64 // the latest request that a turn has answered
	since     int64 // the sequence number from which the runner has had no result
	wakeAt    time.Time
	notified  bool // an event, and not only a poll, has set wakeAt

	failed  bool
	retryAt time.Time
	backoff time.Duration

	stage     Stage
	resources map[string]Readiness
}

func (r *runner) pending() bool { return r.answered < r.requested }

// NewSet returns an empty set. It calls waitsChange when the result of [Set.Waits] changes.
func NewSet(waits *timing.Waits, waitsChange func()) *Set {
	return &Set{waits: waits, waitsChange: waitsChange, runners: map[string]*runner{}, changed: make(chan struct{})}
}

// ensure returns a module's runner, and creates it if necessary. The caller holds s.mu.
func (s *Set) ensure(module string) *runner {
	r := s.runners[module]
	if r == nil {
		r = &runner{lock: make(chan struct{}, 1), unlocked: time.Now(), stage: Finished, resources: map[string]Readiness{}}
		s.runners[module] = r
	}
	return r
}

// broadcast wakes everyone who waits on [Set.Changed]. The caller holds s.mu.
func (s *Set) broadcast() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Changed returns a channel that is closed at the next change. Call it before reading the state that the wait is about.
func (s *Set) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// Broadcast closes the channel of [Set.Changed], for a change that the set does not know of.
func (s *Set) Broadcast() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broadcast()
}

// Renew makes the modules pending, and interrupts their turns.
func (s *Set) Renew(modules ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, module := range modules {
		r := s.ensure(module)
		if r.turn != nil {
			r.turn.interrupt()
		}
		s.request(r)
		r.since = s.sequence
		r.resetProgress()
	}
	s.broadcast()
}

// Request makes the modules pending, and lets their turns in progress finish.
func (s *Set) Request(modules ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, module := range modules {
		s.request(s.ensure(module))
	}
	s.broadcast()
}

// RetryFailed is [Set.Request] for the modules that wait for their backoff.
func (s *Set) RetryFailed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.runners {
		if r.failed {
			s.request(r)
		}
	}
	s.broadcast()
}

func (s *Set) request(r *runner) {
	s.sequence++
	if !r.pending() {
		r.since = s.sequence
	}
	r.requested = s.sequence
	r.backoff = 0
	if r.turn == nil {
		r.resetProgress()
	}
}

func (r *runner) resetProgress() {
	r.stage = Queued
	clear(r.resources)
}

// Notify gives a module a turn after a short pause, so that a burst of events causes only one. It ignores a module without a runner.
func (s *Set) Notify(module string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.runners[module]
	if r == nil || r.notified {
		return
	}
	r.notified = true
	r.wakeAt = time.Now().Add(s.waits.Debounce)
	s.broadcast()
}

// Poll gives a turn to each of the modules that is idle.
func (s *Set) Poll(modules ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, module := range modules {
		if r := s.ensure(module); r.turn == nil && r.wakeAt.IsZero() {
			r.wakeAt = time.Now()
		}
	}
	s.broadcast()
}

// Dispatcher starts the turns of a [Set]. Several may serve one set.
type Dispatcher struct {
	Set *Set
	// Take runs one turn, in a goroutine of its own.
	Take func(context.Context, *Turn) Result
	// Retries makes a failed runner apply again after its backoff.
	Retries bool

	running sync.WaitGroup
}

// Run starts the turns that are due, until done returns true, and returns false if ctx is done first. It calls done after each
// change. The turns end with ctx; use [Dispatcher.Wait] to wait for them.
func (d *Dispatcher) Run(ctx context.Context, done func() bool) bool {
	for ctx.Err() == nil {
		changed := d.Set.Changed()
		if done() {
			return true
		}
		var due <-chan time.Time
		if next := d.startDueTurns(ctx); !next.IsZero() {
			due = time.After(time.Until(next))
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-due:
		}
	}
	return false
}

// Wait returns when the turns that [Dispatcher.Run] has started have ended.
func (d *Dispatcher) Wait() { d.running.Wait() }

// startDueTurns returns when the next turn is due, or zero.
func (d *Dispatcher) startDueTurns(ctx context.Context) (next time.Time) {
	s := d.Set
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	isDue := func(at time.Time) bool {
		if at.After(now) && (next.IsZero() || at.Before(next)) {
			next = at
		}
		return !at.IsZero() && !at.After(now)
	}
	for module, r := range s.runners {
		if r.turn != nil {
			continue
		}
		mustApply := r.pending() || (d.Retries && r.failed && isDue(r.retryAt))
		if !mustApply && !isDue(r.wakeAt) {
			continue
		}
		t := s.beginTurn(ctx, module, mustApply)
		d.running.Go(func() { s.endTurn(t, d.Take(ctx, t)) })
	}
	return next
}

// beginTurn requires s.mu.
func (s *Set) beginTurn(ctx context.Context, module string, mustApply bool) *Turn {
	r := s.runners[module]
	t := &Turn{Module: module, Applies: mustApply || !r.failed, Notified: r.notified, set: s, runner: r, request: r.requested}
	t.Current, t.interrupt = context.WithCancel(ctx) //nolint:gosec // endTurn calls the cancel function
	t.awaited = map[string]Readiness{}
	r.turn = t
	r.wakeAt = time.Time{}
	r.notified = false
	return t
}

func (s *Set) endTurn(t *Turn, result Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.broadcast()
	defer t.interrupt()
	r := t.runner
	r.turn = nil
	if !t.Applies || result == Interrupted || t.Current.Err() != nil {
		return
	}
	s.attempts++
	s.sequence++
	r.answered = t.request
	r.since = s.sequence
	r.stage = Finished
	r.failed = result == Failed
	if !r.failed {
		r.backoff = 0
		return
	}
	r.backoff = min(max(2*r.backoff, s.waits.FirstRetry), s.waits.MaxRetry)
	r.retryAt = time.Now().Add(r.backoff)
}

// Settled reports whether no runner is pending. attempts grows with each turn that has applied a module to the end.
func (s *Set) Settled() (settled bool, attempts int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.answeredUpTo(s.sequence, nil), s.attempts
}

// Mark identifies the requests so far, for [Set.Answered].
func (s *Set) Mark() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sequence
}

// Answered reports whether each runner that was pending at the mark has since had a result or a new part. Later requests thus
// cannot delay it.
func (s *Set) Answered(mark int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.answeredUpTo(mark, nil)
}

// AnsweredOrWaiting is like [Set.Answered], but also accepts a runner that is in a lasting wait, such as a slow health check.
func (s *Set) AnsweredOrWaiting(mark int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.runners {
		if r.pending() && r.since <= mark && r.lastingWait() == "" {
			return false
		}
	}
	return true
}

func (s *Set) answeredUpTo(mark int64, except *runner) bool {
	for _, r := range s.runners {
		if r != except && r.pending() && r.since <= mark {
			return false
		}
	}
	return true
}

// Unfinished returns the modules that have not reached [Finished].
func (s *Set) Unfinished() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.runners)), func(module string) bool { return s.runners[module].stage == Finished })
}

// Modules returns the modules that have a runner.
func (s *Set) Modules() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	modules := map[string]bool{}
	for module := range s.runners {
		modules[module] = true
	}
	return modules
}

// ForgetExcept removes the runners that have no work left, except those of the given modules.
func (s *Set) ForgetExcept(keep map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.runners, func(module string, r *runner) bool {
		hasWork := r.turn != nil || r.pending() || r.failed || r.users > 0 || !r.wakeAt.IsZero()
		return !hasWork && !keep[module]
	})
}
