package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// DefaultIdle is the default idle timeout of a transfer.
const DefaultIdle = time.Minute

// ErrStalled means that a transfer made no progress within the idle timeout.
var ErrStalled = errors.New("transfer stalled")

// IdleTimeout returns a transport that cancels an upload or download that makes no progress for idle. It does
// not limit the total duration. The wait for response headers must be limited by next.
func IdleTimeout(next http.RoundTripper, idle time.Duration) http.RoundTripper {
	return &idleTransport{next: next, idle: idle}
}

type idleTransport struct {
	next http.RoundTripper
	idle time.Duration
}

// CloseIdleConnections forwards calls from [http.Client.CloseIdleConnections].
func (t *idleTransport) CloseIdleConnections() {
	if closer, ok := t.next.(interface{ CloseIdleConnections() }); ok {
		closer.CloseIdleConnections()
	}
}

func (t *idleTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	watch := &idleWatch{ctx: ctx, cancel: cancel, idle: t.idle}
	watch.timer = time.AfterFunc(t.idle, func() { cancel(fmt.Errorf("%w: no data transferred for %s", ErrStalled, t.idle)) })
	watch.timer.Stop()
	sent := r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		sent.Body = &idleUpload{idleWatch: watch, body: r.Body}
	}
	response, err := t.next.RoundTrip(sent)
	if err != nil {
		err = watch.replaceStallError(err)
		watch.stop()
		return nil, err
	}
	response.Body = &idleDownload{idleWatch: watch, body: response.Body}
	return response, nil
}

// idleWatch is the idle timer of one request.
type idleWatch struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	idle   time.Duration
}

func (w *idleWatch) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// replaceStallError returns the stall error if the timer fired, and err otherwise. The underlying transport
// reports a stall as an ordinary cancellation.
func (w *idleWatch) replaceStallError(err error) error {
	if stalled := context.Cause(w.ctx); errors.Is(stalled, ErrStalled) {
		return stalled
	}
	return err
}

// idleUpload times the gaps between the transport's reads of a request body. The timer stops at EOF, so the
// server's processing time does not count.
type idleUpload struct {
	*idleWatch
	body io.ReadCloser
}

func (u *idleUpload) Read(p []byte) (int, error) {
	u.timer.Stop() // a slow source is not a stalled connection
	n, err := u.body.Read(p)
	if err == nil {
		u.timer.Reset(u.idle)
	}
	return n, err
}

func (u *idleUpload) Close() error {
	u.timer.Stop()
	return u.body.Close()
}

// idleDownload runs the idle timer only while a Read is blocked.
type idleDownload struct {
	*idleWatch
	body io.ReadCloser
}

func (d *idleDownload) Read(p []byte) (int, error) {
	d.timer.Reset(d.idle)
	n, err := d.body.Read(p)
	d.timer.Stop()
	if err != nil && !errors.Is(err, io.EOF) {
		err = d.replaceStallError(err)
	}
	return n, err
}

func (d *idleDownload) Close() error {
	err := d.body.Close()
	d.stop()
	return err
}
