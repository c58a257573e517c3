package git

import (
	"context"
	"errors"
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
}

// withIdleTimer calls transfer with a context that is cancelled if no data arrives within the idle timeout. It
// then returns a timeout error that names address.
func (c *Client) withIdleTimer(ctx context.Context, address string, transfer func(context.Context, *idleTimer) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &idleTimer{timeout: c.config.IdleTimeout}
	t.timer = time.AfterFunc(t.timeout, func() { cancel(Errorf(Unreachable, "%s: timed out: no data received for %s", address, t.timeout)) })
	defer t.timer.Stop()
	err := transfer(ctx, t)
	var timeout *Error
	if err != nil && errors.As(context.Cause(ctx), &timeout) {
		return timeout
	}
	return err
}

// reset restarts the timeout.
func (t *idleTimer) reset() { t.timer.Reset(t.timeout) }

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
