package ingress

import (
	"io"
	"net/http"
	"sync"
	"time"
)

// pauseFlusher flushes the part of a response that has been copied when the application pauses.
//
// It flushes only during a read, when the handler is not using the ResponseWriter. A timer that was started for an
// earlier response merely flushes early, so it is never stopped, and most responses do not touch it.
type pauseFlusher struct {
	timer  *time.Timer
	urgent bool

	mu      sync.Mutex
	client  http.ResponseWriter
	reading bool
	armed   bool // the timer will fire
}

var pauseFlushers = sync.Pool{New: func() any { return new(pauseFlusher) }}

// newPauseFlusher returns a flusher that the caller must release.
func newPauseFlusher(client http.ResponseWriter) *pauseFlusher {
	f := pauseFlushers.Get().(*pauseFlusher)
	f.client = client
	return f
}

// hurry shortens the pause after which the next read flushes.
func (f *pauseFlusher) hurry() { f.urgent = true }

func (f *pauseFlusher) read(body io.Reader, p []byte) (int, error) {
	f.setReading(true)
	defer f.setReading(false)
	return body.Read(p)
}

func (f *pauseFlusher) setReading(reading bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reading = reading; !reading || (f.armed && !f.urgent) {
		return
	}
	delay := flushDelay
	if f.urgent {
		delay, f.urgent = urgentFlushDelay, false
	}
	if f.armed = true; f.timer == nil {
		f.timer = time.AfterFunc(delay, f.flush)
	} else {
		f.timer.Reset(delay)
	}
}

func (f *pauseFlusher) flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.armed = false; f.reading {
		_ = http.NewResponseController(f.client).Flush() // the handler's next write fails too
	}
}

func (f *pauseFlusher) release() {
	f.client = nil
	pauseFlushers.Put(f)
}
