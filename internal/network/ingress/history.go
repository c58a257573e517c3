package ingress

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// Lengths of time, in entries of [control.History.Seconds].
const (
	recentSeconds = 10
	newSeconds    = 60 // after its first request, during which a container does not change what is usual on its routes
)

// history holds the counts of one container. Only requests advance it, so it needs no timer.
type history struct {
	serial uint64          // stands for the container in a [routeProfile]
	second time.Duration   // see [timeouts.second]
	routes []*routeProfile // guarded by the mutex of [statistics]

	mu      sync.Mutex
	start   time.Time // of the first request
	total   control.Counts
	waiting int64
	seconds []second // oldest first, without the empty ones
	outage  outage   // without the last of seconds
	failing failingPages
}

type second struct {
	index int64 // since [history.start]
	control.Counts
}

func newHistory(second time.Duration) *history {
	return &history{serial: rand.Uint64(), second: second}
}

func (h *history) indexOf(now time.Time) int64 { return int64(now.Sub(h.start) / h.second) }

// addWaiting counts a request that has been sent.
func (h *history) addWaiting(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.start.IsZero() {
		h.start = now
	}
	h.waiting++
}

// add counts a change, and reports whether the container is past its first minute.
func (h *history) add(change control.Counts, now time.Time) (established bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.start.IsZero() {
		h.start = now
	}
	if change.Found < 0 {
		h.retractFound()
		change.Found = 0
	}
	current := h.advance(h.indexOf(now))
	current.Counts = current.Plus(change)
	h.total = h.total.Plus(change)
	h.waiting = max(0, h.waiting-change.Requests)
	return current.index >= newSeconds
}

// advance returns the current second, which it starts if necessary.
func (h *history) advance(index int64) *second {
	if len(h.seconds) == 0 || h.seconds[len(h.seconds)-1].index < index {
		h.outage = h.outage.after(h.seconds)
		h.seconds = slices.DeleteFunc(h.seconds, func(s second) bool { return s.index <= index-control.HistorySeconds })
		h.seconds = append(h.seconds, second{index: index})
	}
	return &h.seconds[len(h.seconds)-1]
}

// retractFound takes a response from the latest second that has one, so that no count becomes negative.
func (h *history) retractFound() {
	h.total.Found = max(0, h.total.Found-1)
	for i := range slices.Backward(h.seconds) {
		if h.seconds[i].Found > 0 {
			h.seconds[i].Found--
			return
		}
	}
}

func (h *history) addFailure(failure control.FailingPage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failing = h.failing.with(failure)
}

func (h *history) load() control.Load {
	h.mu.Lock()
	defer h.mu.Unlock()
	return control.Load{
		Recent: sumAfter(h.seconds, h.indexOf(time.Now())-recentSeconds),
		Outage: h.outage.after(h.seconds).current(),
	}
}

// read returns all but the popular pages, which belong to the routes.
func (h *history) read() control.History {
	h.mu.Lock()
	defer h.mu.Unlock()
	response := control.History{Total: h.total, Waiting: h.waiting, Failing: h.failing.worst()}
	now := h.indexOf(time.Now())
	for _, s := range h.seconds {
		age := int(now - s.index)
		if age >= control.HistorySeconds || s.Counts == (control.Counts{}) {
			continue
		}
		if response.Seconds == nil {
			response.Seconds = make([]control.Counts, age+1)
		}
		response.Seconds[len(response.Seconds)-1-age] = s.Counts
	}
	return response
}

// sumAfter adds up the seconds that have a greater index.
func sumAfter(seconds []second, index int64) (sum control.Counts) {
	for _, s := range slices.Backward(seconds) {
		if s.index <= index {
			break
		}
		sum = sum.Plus(s.Counts)
	}
	return sum
}
