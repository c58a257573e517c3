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

// IdleTimeout returns a transport that cancels an upload or download after it stalls for the given duration.
// There is no limit on the total time. The wrapped transport must set its own timeout for response headers.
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
	watch := &idleTimer{ctx: ctx, cancel: cancel, idle: t.idle}
	watch.timer = time.AfterFunc(t.idle, func() { cancel(fmt.Errorf("%w: no data transferred for %s", ErrStalled, t.idle)) })
	watch.timer.Stop()
	sent := r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		sent.Body = &idleUpload{idleTimer: watch, body: r.Body}
	}
	response, err := t.next.RoundTrip(sent)
	if err != nil {
		err = watch.translateIdleTimeoutError(err)
		watch.stop()
		return nil, err
	}
	response.Body = &idleDownload{idleTimer: watch, body: response.Body}
	return response, nil
}

// idleTimer cancels an HTTP request that transfers no data for too long.
type idleTimer struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	idle   time.Duration
}

func (w *idleTimer) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// translateIdleTimeoutError returns an [ErrStalled] error if the idle timeout expired, and err otherwise. The HTTP
// transport itself reports that timeout only as a cancelled context.
func (w *idleTimer) translateIdleTimeoutError(err error) error {
	if stalled := context.Cause(w.ctx); errors.Is(stalled, ErrStalled) {
		return stalled
	}
	return err
}

// idleUpload wraps a request body to detect a stalled upload: each read resets the idle timer. The timer
// stops at EOF, so the server's processing time does not count.
type idleUpload struct {
	*idleTimer
	body io.ReadCloser
}

func (u *idleUpload) Read(p []byte) (int, error) {
	u.timer.Stop() // time spent reading the local request body does not count as a network stall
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

// idleDownload wraps a response body with an idle timeout. The timer runs only during Read, so a slow caller
// does not trigger it.
type idleDownload struct {
	*idleTimer
	body io.ReadCloser
}

func (d *idleDownload) Read(p []byte) (int, error) {
	d.timer.Reset(d.idle)
	n, err := d.body.Read(p)
	d.timer.Stop()
	if err != nil && !errors.Is(err, io.EOF) {
		err = d.translateIdleTimeoutError(err)
	}
	return n, err
}

func (d *idleDownload) Close() error {
	err := d.body.Close()
	d.stop()
	return err
}
