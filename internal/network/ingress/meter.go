package ingress

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// impatienceFactor divides the slow limit for a request whose client leaves before the response header.
const impatienceFactor = 4

// meter classifies one attempt to send a request to a container. A nil meter counts nothing.
type meter struct {
	exchange  *exchange
	recorder  recorder
	container string
	path      string
	limit     time.Duration // for the response header

	mu       sync.Mutex // the transport and the timer have their own goroutines
	sent     bool
	uploaded time.Time // zero until the container has the whole request
	timer    *time.Timer
	slow     bool
	result   outcome // zero while the request waits
}

// newMeter returns nil if the container has already counted the request.
func (x *exchange) newMeter(r recorder, container, path string, limit time.Duration) *meter {
	if container == x.countedBy {
		return nil
	}
	return &meter{exchange: x, recorder: r, container: container, path: path, limit: limit}
}

// countSent is called when the request has a connection. A transport that resends the request calls it again.
func (m *meter) countSent() {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.sent {
		m.sent = true
		m.recorder.record(observation{Outcome: outcomeSent}, time.Now())
	}
}

// startWaiting is called at the end of the upload.
func (m *meter) startWaiting() {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.timer == nil {
		m.uploaded = time.Now()
		m.timer = time.AfterFunc(m.limit, m.countSlow)
	}
}

func (m *meter) countSlow() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.result == 0 {
		m.recorder.record(m.observe(outcomeSlow), time.Now())
		m.slow = true
	}
}

// countResponse is called with the transport's result.
func (m *meter) countResponse(response *http.Response, err error) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.sent {
		return
	}
	m.exchange.countedBy = m.container
	now := time.Now()
	var wait time.Duration
	if m.timer != nil {
		m.timer.Stop()
		wait = now.Sub(m.uploaded)
	}
	switch {
	case err == nil:
		m.result = outcomeOf(response)
	case !m.exchange.isClientAtFault():
		m.result = outcomeNoResponse
	case wait >= m.limit/impatienceFactor:
		m.result = outcomeSlow
	default:
		m.result = outcomeNeutral
	}
	o := m.observe(m.result)
	o.Wait = wait
	if o.IsPage && m.result == outcomeFound && response.StatusCode == http.StatusOK && !isEventStream(response.Header) {
		o.Viewer = m.exchange.origin.address()
	}
	m.recorder.record(o, now)
}

// countBody is called with the error that has ended the response's body.
func (m *meter) countBody(response *http.Response, err error) {
	if m == nil || m.result != outcomeFound {
		return
	}
	truncated := !errors.Is(err, io.EOF) && !m.exchange.isClientAtFault()
	if truncated || hasGRPCFault(response.Trailer) {
		m.recorder.record(m.observe(outcomeCut), time.Now())
	}
}

func (m *meter) observe(o outcome) observation {
	return observation{Outcome: o, Path: m.path, IsPage: m.exchange.anonymous && len(m.path) < maxCountedPath, WasSlow: m.slow}
}
