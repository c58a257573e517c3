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

// activeBuild is a worker's current build. It can outlive the AMQP delivery of its job: after an
// acknowledgement timeout or a lost connection, the broker redelivers the job, and the worker reuses this
// build.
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

// startOrResumeBuild returns the current build if d redelivers its job. Otherwise it stops that build and
// starts a new one. Deliveries are handled sequentially, so it needs no lock.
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
		defer w.metrics.trackRunning()()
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

// requeueJobButKeepBuilding requeues the job but keeps its build for the grace period, in case the job is redelivered
// to this worker.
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
