package runner

import (
	"context"
	"sync"
	"time"
)

// Slots limits how many callers do one kind of work at a time. They get their slots in the order of their calls.
type Slots struct {
	taken chan struct{}
}

// NewSlots returns n slots.
func NewSlots(n int) *Slots { return &Slots{taken: make(chan struct{}, n)} }

// Take waits for a slot. The slot is free again when the caller calls release, or after lease, so that stalled work cannot block
// all other. Further calls of release do nothing.
func (s *Slots) Take(ctx context.Context, lease time.Duration) (release func(), err error) {
	select {
	case s.taken <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	free := sync.OnceFunc(func() { <-s.taken })
	timer := time.AfterFunc(lease, free)
	return func() {
		timer.Stop()
		free()
	}, nil
}

// InUse reports whether any slot is taken.
func (s *Slots) InUse() bool { return len(s.taken) > 0 }
