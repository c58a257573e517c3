package runner

import (
	"context"
	"time"
)

// Lock waits until no turn or command is changing a module. Callers get the lock in the order of their calls.
func (s *Set) Lock(ctx context.Context, module string) (unlock func(), err error) {
	r := s.use(module)
	select {
	case r.lock <- struct{}{}:
		return func() { s.unlock(r) }, nil
	case <-ctx.Done():
		s.stopUsing(r)
		return nil, ctx.Err()
	}
}

// TryLock is like [Set.Lock], but does not wait.
func (s *Set) TryLock(module string) (unlock func(), ok bool) {
	r := s.use(module)
	select {
	case r.lock <- struct{}{}:
		return func() { s.unlock(r) }, true
	default:
		s.stopUsing(r)
		return nil, false
	}
}

// UntouchedSince reports whether nobody has released a module's lock after the given time. The lock's holder can then rely on an
// observation from that time.
func (s *Set) UntouchedSince(module string, since time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ensure(module).unlocked.Before(since)
}

// use keeps [Set.ForgetExcept] from removing a runner.
func (s *Set) use(module string) *runner {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.ensure(module)
	r.users++
	return r
}

func (s *Set) stopUsing(r *runner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.users--
}

func (s *Set) unlock(r *runner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.users--
	r.unlocked = time.Now()
	<-r.lock
}
