package ingress

import (
	"bytes"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// upload is a request body that survives failed connection attempts and detects a stalled client. A nil upload is an
// absent body.
type upload struct {
	request  *http.Request
	timeout  time.Duration // for each read; 0 for none
	buffered []byte        // the whole body, if it is small

	readMu sync.Mutex // held during a read

	complete, failed, stalled atomic.Bool

	mu       sync.Mutex
	response *http.ResponseController // nil once the handler has returned; the transport may read for longer
}

func newUpload(w http.ResponseWriter, r *http.Request, timeout time.Duration) *upload {
	if r.ContentLength == 0 {
		return nil
	}
	return &upload{request: r, timeout: timeout, response: http.NewResponseController(w)}
}

// prepare reads a small body, so that it reaches the backend in one write with the headers. Others are streamed.
func (u *upload) prepare(d dialect) error {
	if u == nil {
		return nil
	}
	size := u.request.ContentLength
	if size < 0 && d.h2c {
		u.timeout = 0 // a gRPC stream may be silent for any time
	}
	if size < 0 || size > maxBufferedBody {
		return u.response.EnableFullDuplex()
	}
	u.buffered = make([]byte, size)
	_, err := io.ReadFull(u, u.buffered)
	return err
}

// body returns the body for one attempt.
func (u *upload) body() io.ReadCloser {
	switch {
	case u == nil:
		return nil
	case u.buffered != nil:
		return io.NopCloser(bytes.NewReader(u.buffered))
	default:
		return io.NopCloser(u)
	}
}

func (u *upload) Read(p []byte) (int, error) {
	u.readMu.Lock()
	defer u.readMu.Unlock()
	if u.complete.Load() {
		return 0, io.EOF
	}
	if u.failed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	if u.timeout > 0 {
		defer time.AfterFunc(u.timeout, u.interrupt).Stop()
	}
	n, err := u.request.Body.Read(p)
	if err == io.EOF {
		u.complete.Store(true)
	} else if err != nil {
		u.failed.Store(true)
	}
	return n, err
}

// interrupt makes a blocked read fail.
func (u *upload) interrupt() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.response != nil {
		u.stalled.Store(true)
		_ = u.response.SetReadDeadline(time.Unix(1, 0))
	}
}

func (u *upload) isStreamed() bool { return u != nil && u.buffered == nil }

func (u *upload) unfinished() bool { return u != nil && !u.complete.Load() }

// finish ends the use of the request. The handler must call it before returning.
func (u *upload) finish() {
	if u == nil {
		return
	}
	if u.unfinished() && u.request.ProtoMajor == 1 {
		// net/http reads some more of the body before it closes the connection, and has no timeout for that.
		u.failed.Store(true)
		u.interrupt()
		u.readMu.Lock()
		_ = u.response.SetReadDeadline(time.Now().Add(time.Second))
		u.readMu.Unlock()
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.response = nil
}
