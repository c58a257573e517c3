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

	mu       sync.Mutex // the transport and [waitingRequests] have their own goroutines
	sent     bool
	uploaded time.Time     // zero until the container has the whole request
	limit    time.Duration // see [meter.slowLimit]
	slow     bool
	result   outcome // zero while the request waits
}

// newMeter returns nil if the container has already counted the request.
func (x *exchange) newMeter(r recorder, container, path string) *meter {
	if container == x.countedBy {
		return nil
	}
	return &meter{exchange: x, recorder: r, container: container, path: path}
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
	if m.uploaded.IsZero() && m.result == 0 {
		m.uploaded = time.Now()
		m.exchange.server.awaitingHeader.add(m, m.exchange.server.config.timeouts.slow)
	}
}

// slowLimit returns how long the request may wait for its header. Most are answered before it is needed.
func (m *meter) slowLimit() time.Duration {
	if m.limit == 0 {
		m.limit = m.recorder.slowLimit(m.path)
	}
	return m.limit
}

func (m *meter) countIfSlow(least time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if wait := time.Since(m.uploaded); m.result == 0 && wait >= least && wait >= m.slowLimit() {
		m.recorder.record(m.observe(outcomeSlow), time.Now())
		m.slow = true
		m.exchange.server.awaitingHeader.remove(m)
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
	if !m.uploaded.IsZero() {
		m.exchange.server.awaitingHeader.remove(m)
		wait = now.Sub(m.uploaded)
	}
	switch {
	case err == nil:
		m.result = outcomeOf(response)
	case !m.exchange.isClientAtFault():
		m.result = outcomeNoResponse
	case wait >= m.slowLimit()/impatienceFactor:
		m.result = outcomeSlow
	default:
		m.result = outcomeNeutral
	}
	o := m.observe(m.result)
	o.Wait = wait
	if o.IsPage && m.result == outcomeFound && isRepeatable(response) {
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
