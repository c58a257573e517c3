package work

// NextIdle returns a channel that is closed when a reconciler in this process next runs out of running keys. It is a
// hint to check [Pending] again: work that another process finishes does not close it.
func (q *Queue) NextIdle() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.idle == nil {
		q.idle = make(chan struct{})
	}
	return q.idle
}

func (q *Queue) signalIdle() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.idle != nil {
		close(q.idle)
		q.idle = nil
	}
}
