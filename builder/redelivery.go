package builder

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/schema"
)

// DefaultGrace is the default for [Worker.Grace].
const DefaultGrace = time.Minute

// activeBuild is the build that a worker is running. It keeps running after a lost broker connection or an
// acknowledgement timeout. When the broker then redelivers the job, the worker continues this build instead
// of starting another.
type activeBuild struct {
	id, body   string
	cancel     context.CancelCauseFunc
	done       chan struct{}
	result     schema.Result // valid after done is closed
	graceTimer *time.Timer   // cancels the build unless the job is redelivered; nil while a delivery is active
}

// errDeliveryLost is the cancellation cause of a build whose job the broker requeued and did not redeliver to
// this worker.
var errDeliveryLost = errors.New("build abandoned: the broker requeued its job and did not redeliver it to this builder")

// startOrResumeBuild returns the build for the job in broker message d. If d is a redelivery of the job that
// is already running, that build continues. Otherwise any running build is stopped and a new one starts. No
// lock is needed, because messages are handled one at a time.
func (w *Worker) startOrResumeBuild(ctx context.Context, d bus.Delivery) *activeBuild {
	if active := w.current; active != nil && active.id == d.CorrelationID && active.body == string(d.Body) && active.graceTimer.Stop() {
		active.graceTimer = nil
		w.Log.Info("job redelivered; continuing its build", "build", active.id, "attempt", d.Attempts)
		return active
	}
	w.stopCurrentBuild()
	// Detach from the delivery's context, which is cancelled when its AMQP channel closes.
	buildCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	active := &activeBuild{id: d.CorrelationID, body: string(bytes.Clone(d.Body)), cancel: cancel, done: make(chan struct{})}
	w.current = active
	go func() {
		defer close(active.done)
		defer w.metrics.trackRunningBuild()()
		active.result = w.runJob(buildCtx, d)
		w.metrics.observeResult(active.result)
	}()
	return active
}

// wait blocks until the build finishes or ctx is cancelled, and returns ctx.Err().
func (active *activeBuild) wait(ctx context.Context) error {
	select {
	case <-active.done:
		return ctx.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// requeueJobButKeepBuilding returns the job to the broker's queue without stopping the build. The build is
// cancelled unless the broker redelivers the job to this worker within [Worker.Grace].
func (w *Worker) requeueJobButKeepBuilding(active *activeBuild, cause error) error {
	grace := w.Grace
	if grace == 0 {
		grace = DefaultGrace
	}
	active.graceTimer = time.AfterFunc(grace, func() { active.cancel(errDeliveryLost) })
	w.Log.Warn("cannot acknowledge the build job; keeping the build in case the broker redelivers the job", "build", active.id, "error", cause, "grace", grace)
	return bus.Requeue(fmt.Errorf("requeue job for build %s: %w", active.id, cause))
}

// stopCurrentBuild cancels the current build, if any, waits for it and clears it.
func (w *Worker) stopCurrentBuild() {
	active := w.current
	if active == nil {
		return
	}
	if active.graceTimer != nil {
		active.graceTimer.Stop()
	}
	active.cancel(errDeliveryLost)
	<-active.done
	w.current = nil
}
