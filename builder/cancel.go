package builder

import (
	"context"
	"errors"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
)

// errCancelled is the cancellation cause of a build's context when a user cancels the build.
var errCancelled = errors.New("the build was cancelled")

// Interval and timeout of polling the broker for a cancellation.
const (
	cancelPollInterval = time.Second
	cancelPollTimeout  = 2 * time.Second
)

// watchCancellation returns a context that is cancelled with errCancelled when a user cancels the build. It
// polls once before returning, so a build that was cancelled while queued never starts.
func (w *Worker) watchCancellation(ctx context.Context, id string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if w.isCancelled(ctx, id) {
		cancel(errCancelled)
		return ctx, func() {}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		ticker := time.NewTicker(cancelPollInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if w.isCancelled(ctx, id) {
				w.Log.Info("build cancelled", "build", id)
				cancel(errCancelled)
				return
			}
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}

// isCancelled reports whether a user has cancelled the build.
//
// The controller marks a build as cancelled by creating a RabbitMQ binding for that build's routing key.
// Publishing with that key therefore succeeds only for a cancelled build. Any error counts as not cancelled,
// which is safe because the caller polls again.
func (w *Worker) isCancelled(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, cancelPollTimeout)
	defer cancel()
	return w.Bus.Publish(ctx, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyBuildCancelled(id), CorrelationID: id, Type: "build.cancelled", Body: []byte(`{}`),
	}) == nil
}
