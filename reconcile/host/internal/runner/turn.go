package runner

import (
	"context"
	"maps"
	"slices"
	"time"
)

// Turn is one run of a module's runner.
type Turn struct {
	Module string
	// Current is cancelled when the module's part changes. Use it only for waits: a change to the machine must not stop halfway.
	Current context.Context
	// Applies is false if the turn must only observe the module.
	Applies bool
	// Notified is set if an event has occurred since the last turn began.
	Notified bool

	set       *Set
	runner    *runner
	request   int64
	interrupt context.CancelFunc

	// Set.mu guards these.
	waitsFor *runner
	notes    []*note
	awaited  map[string]Readiness // the results that waits have ended with
}

// Result is how a turn has ended.
type Result int

// Results of a turn.
const (
	Interrupted Result = iota // the runner has no result yet
	Done                      // nothing is left to try
	Failed                    // another attempt may succeed
)

// Stage is how far a runner has come with its part.
type Stage int

// Stages, in order.
const (
	Queued   Stage = iota
	Planned        // it has observed its resources
	Released       // it has freed the ports and devices that it no longer declares
	Applied        // it has started its resources, which may not be healthy yet
	Finished
)

// Readiness is the result for one resource.
type Readiness struct {
	Failure  string // empty after a success
	Unusable bool   // it has failed, and no earlier version works
}

// Reach announces a stage to the turns that wait for it.
func (t *Turn) Reach(stage Stage) {
	t.announce(func() { t.runner.stage = max(t.runner.stage, stage) })
}

// SetReady announces the results for some resources, by ID.
func (t *Turn) SetReady(results map[string]Readiness) {
	t.announce(func() {
		maps.Copy(t.runner.resources, results)
	})
}

func (t *Turn) announce(change func()) {
	t.set.mu.Lock()
	defer t.set.mu.Unlock()
	if t.Current.Err() != nil {
		return
	}
	change()
	if t.runner.pending() { // nobody waits for the others
		t.set.broadcast()
	}
}

// Need is something that a turn needs from another module.
type Need struct {
	Module string
	// The need is met when the module has reached Stage, or when Resource, if set, is ready.
	Stage    Stage
	Resource string
	// Strict keeps the wait from ending because of a cycle. The caller must order such needs so that they form none.
	Strict bool
	// Obsolete, if set, ends the wait by returning true.
	Obsolete func() bool
	// Description completes the sentence "it waits for".
	Description string
}

// Await returns when a need is met or ctx is done, with the result for its resource if that is known.
func (t *Turn) Await(ctx context.Context, need Need) Readiness {
	defer t.Note(need.Description)()
	defer t.stopWaiting()
	for {
		changed := t.set.Changed()
		result, met := t.check(need)
		if met || (need.Obsolete != nil && need.Obsolete()) {
			return result
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return result
		}
	}
}

// Readiness returns the result for another module's resource, without waiting. It prefers the one that the turn has waited for,
// because a newer part of that module resets its results.
func (t *Turn) Readiness(module, resource string) Readiness {
	t.set.mu.Lock()
	defer t.set.mu.Unlock()
	result, awaited := t.awaited[resource]
	if other := t.set.runners[module]; other != nil && !awaited {
		return other.resources[resource]
	}
	return result
}

// check records that t waits for the module, unless the need is met.
func (t *Turn) check(need Need) (result Readiness, met bool) {
	t.set.mu.Lock()
	defer t.set.mu.Unlock()
	other := t.set.runners[need.Module]
	if other == nil {
		return result, true
	}
	result, ready := other.resources[need.Resource]
	if ready {
		t.awaited[need.Resource] = result
	}
	if ready || other.stage >= need.Stage || (!need.Strict && t.isAwaitedBy(other)) {
		t.waitsFor = nil
		return result, true
	}
	if t.waitsFor != other && need.Strict {
		t.set.broadcast() // another wait may now be part of a cycle
	}
	t.waitsFor = other
	return result, false
}

// isAwaitedBy reports whether r waits for t, directly or through others. The caller holds Set.mu.
func (t *Turn) isAwaitedBy(r *runner) bool {
	for range t.set.runners {
		if r == nil || r.turn == nil {
			return false
		}
		if r.turn == t {
			return true
		}
		r = r.turn.waitsFor
	}
	return false
}

func (t *Turn) stopWaiting() {
	t.set.mu.Lock()
	defer t.set.mu.Unlock()
	t.waitsFor = nil
}

// AwaitOthers waits until the other runners that are pending now have had a result or a new part, or the turn is interrupted.
func (t *Turn) AwaitOthers() error {
	defer t.Note("the updates of other modules")()
	t.Reach(Finished)
	mark := t.set.Mark()
	for {
		t.set.mu.Lock()
		changed := t.set.changed
		answered := t.set.answeredUpTo(mark, t.runner)
		t.set.mu.Unlock()
		if answered {
			return nil
		}
		select {
		case <-changed:
		case <-t.Current.Done():
			return t.Current.Err()
		}
	}
}

// note describes a wait. Set.mu guards reported.
type note struct {
	text     string
	reported bool
}

// Note records what the turn waits for, until the caller calls done. The text completes the sentence "it waits for". A nil turn
// records nothing.
func (t *Turn) Note(text string) (done func()) {
	if t == nil {
		return func() {}
	}
	s, n := t.set, &note{text: text}
	s.mu.Lock()
	defer s.mu.Unlock()
	t.notes = append(t.notes, n)
	timer := time.AfterFunc(s.waits.LongWait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		n.reported = true
		s.broadcast()
		s.waitsChange()
	})
	return func() {
		timer.Stop()
		s.mu.Lock()
		defer s.mu.Unlock()
		t.notes = slices.DeleteFunc(t.notes, func(other *note) bool { return other == n })
		if n.reported {
			s.waitsChange()
		}
	}
}

// Waits returns, by module, the latest of its waits that has lasted. Reporting the short ones would multiply the host's reports.
func (s *Set) Waits() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	waits := map[string]string{}
	for module, r := range s.runners {
		if text := r.lastingWait(); text != "" {
			waits[module] = text
		}
	}
	return waits
}

// lastingWait requires Set.mu.
func (r *runner) lastingWait() (text string) {
	if r.turn == nil {
		return ""
	}
	for _, n := range r.turn.notes {
		if n.reported {
			text = n.text
		}
	}
	return text
}
