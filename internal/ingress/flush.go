package ingress

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

// flushingBody is a response body that flushes the data already copied when the application pauses. It does the job of
// [net/http/httputil.ReverseProxy.FlushInterval], which would allocate a timer for every response.
//
// It flushes only during a read, when the handler is not using the ResponseWriter. A timer that was started for an
// earlier response merely flushes early, so it is never stopped.
type flushingBody struct {
	io.ReadCloser
	timer *time.Timer

	mu      sync.Mutex
	client  http.ResponseWriter
	reading bool
	armed   bool // the timer will fire
}

var flushingBodies = sync.Pool{New: func() any { return new(flushingBody) }}

// flushWhenSlow wraps the body of a response, unless ReverseProxy flushes it after every write.
func flushWhenSlow(response *http.Response) error {
	mediaType, _, _ := strings.Cut(response.Header.Get("Content-Type"), ";")
	if response.ContentLength <= 0 || strings.EqualFold(strings.TrimSpace(mediaType), "text/event-stream") {
		return nil
	}
	x := exchangeOf(response.Request)
	x.download = flushingBodies.Get().(*flushingBody)
	x.download.ReadCloser, x.download.client = response.Body, x.ResponseWriter
	response.Body = x.download
	return nil
}

func (b *flushingBody) Read(p []byte) (int, error) {
	b.setReading(true)
	defer b.setReading(false)
	return b.ReadCloser.Read(p)
}

func (b *flushingBody) setReading(reading bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.reading = reading; !reading || b.armed {
		return
	}
	if b.armed = true; b.timer == nil {
		b.timer = time.AfterFunc(flushDelay, b.flush)
	} else {
		b.timer.Reset(flushDelay)
	}
}

func (b *flushingBody) flush() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.armed = false; b.reading {
		_ = http.NewResponseController(b.client).Flush() // the handler's next write fails too
	}
}

// release returns b, which may be nil, to the pool.
func (b *flushingBody) release() {
	if b != nil {
		b.ReadCloser, b.client = nil, nil
		flushingBodies.Put(b)
	}
}
