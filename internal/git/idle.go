package git

import (
	"context"
	"io"
	"time"
)

// defaultIdle is the default idle timeout. It allows the server time to prepare a pack.
const defaultIdle = 2 * time.Minute

// idleTimer cancels a fetch that receives no data for too long. Unlike a deadline, it detects a stalled
// server early without limiting the duration of a large transfer.
type idleTimer struct {
	timeout time.Duration
	timer   *time.Timer
	cancel  context.CancelCauseFunc
}

// startIdleTimer returns a context that is cancelled if no data arrives within the idle timeout. The
// context's cause is then a timeout error that names address.
func (c *Client) startIdleTimer(ctx context.Context, address string) (context.Context, *idleTimer) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := &idleTimer{timeout: c.config.IdleTimeout, cancel: cancel}
	t.timer = time.AfterFunc(t.timeout, func() { cancel(Errorf(Unreachable, "%s: timed out: no data received for %s", address, t.timeout)) })
	return ctx, t
}

// reset restarts the timeout.
func (t *idleTimer) reset() { t.timer.Reset(t.timeout) }

// stop stops the timer and cancels its context.
func (t *idleTimer) stop() {
	t.timer.Stop()
	t.cancel(nil)
}

// withIdleTimeout applies the idle timeout to each Read of r. Time between reads does not count.
func (t *idleTimer) withIdleTimeout(r io.Reader) io.Reader { return idleReader{t, r} }

type idleReader struct {
	*idleTimer
	source io.Reader
}

func (w idleReader) Read(b []byte) (int, error) {
	w.reset()
	defer w.timer.Stop()
	return w.source.Read(b)
}
