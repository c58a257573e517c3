package work

import (
	"maps"
	"slices"
	"sync"
)

// reconcilerState tracks which work queue keys a reconciler is currently handling in this process.
type reconcilerState struct {
	Reconciler
	wake   chan struct{}
	onIdle func()
	timers periodicTimers

	mu      sync.Mutex
	running map[string]*runningKey // runs in progress, by work queue key
}

// runningKey tracks one work queue key, from when it is dequeued until its reconciler's result is stored.
type runningKey struct {
	shard    int16
	dueAgain bool // a poll returned the key while it was running, so poll again when the run ends
}

func (l *reconcilerState) runningKeys() map[string]*runningKey {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.running)
}

// markRunning marks items just read from the queue as running, and returns the marked items.
//
// runningAtPoll holds the keys that were already being reconciled during that read. Their items may be stale,
// so they are skipped, and read again when the reconciler finishes.
func (l *reconcilerState) markRunning(items []queueItem, runningAtPoll map[string]*runningKey) []queueItem {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(items, func(c queueItem) bool {
		if runningAtPoll[c.key] == nil {
			l.running[c.key] = &runningKey{shard: int16(c.shard)}
			return false
		}
		if r := l.running[c.key]; r != nil {
			r.dueAgain = true
		} else {
			trySignal(l.wake)
		}
		return true
	})
}

// markNotRunning records that key is no longer being processed. Set pollAgain if the key may still have work
// due: the reconciler then polls the queue immediately.
func (l *reconcilerState) markNotRunning(key string, pollAgain bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if pollAgain || l.running[key].dueAgain {
		trySignal(l.wake)
	}
	if delete(l.running, key); len(l.running) == 0 {
		l.onIdle()
	}
}

func (l *reconcilerState) countRunning() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.running)
}
