package ingress

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// waitingRequests holds the meters whose requests await a response header. One goroutine looks for the slow ones while there are any,
// which costs much less than a timer for each request.
type waitingRequests struct {
	mu       sync.Mutex
	meters   map[*meter]struct{}
	watching bool
}

// add starts to watch a meter. No request is slow before least.
func (w *waitingRequests) add(m *meter, least time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.meters == nil {
		w.meters = map[*meter]struct{}{}
	}
	w.meters[m] = struct{}{}
	if !w.watching {
		w.watching = true
		go w.watch(least)
	}
}

func (w *waitingRequests) remove(m *meter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.meters, m)
}

func (w *waitingRequests) watch(least time.Duration) {
	const checksPerLimit = 8
	for {
		time.Sleep(least / checksPerLimit)
		meters := w.list()
		if len(meters) == 0 {
			return
		}
		for _, m := range meters {
			m.countIfSlow(least)
		}
	}
}

// list returns the meters. If there is none, the watcher must stop.
func (w *waitingRequests) list() []*meter {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watching = len(w.meters) > 0
	return slices.Collect(maps.Keys(w.meters))
}
