package builder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/schema"
)

// progressBuffer is the number of log lines that can be queued for the broker before new ones are dropped.
// Dropping does not affect the log in the build result.
const progressBuffer = 512

// Worker consumes build jobs from the queue, one at a time. It acknowledges a job only after the broker has
// confirmed receipt of the build result. If the builder crashes earlier, the broker redelivers the job.
//
// The broker also redelivers a job whose build outlasts the acknowledgement timeout. The worker then
// continues the running build instead of starting again.
type Worker struct {
	Builder *Builder
	Bus     *bus.Conn
	Log     *slog.Logger
	// Grace is how long a build keeps running after the broker has requeued the build job. If this worker
	// receives the job again within that time, the build continues instead of restarting. Zero means
	// DefaultGrace.
	Grace time.Duration

	current *activeBuild
	metrics *metrics
}

// MeasureWorkers registers the metrics of one process's workers, whose builds are counted together. Call it before they run.
func MeasureWorkers(registry prometheus.Registerer, workers ...*Worker) {
	shared := newMetrics(registry)
	for _, w := range workers {
		w.metrics = shared
	}
}

// Run processes jobs until ctx is cancelled. A job that is then in progress is requeued.
func (w *Worker) Run(ctx context.Context) error {
	if w.Log == nil {
		w.Log = slog.New(slog.DiscardHandler)
	}
	var inspecting sync.WaitGroup
	defer inspecting.Wait()
	inspecting.Go(func() { w.RunInspections(ctx) })
	defer w.stopCurrentBuild()
	return w.Bus.Consume(ctx, bus.Builds, 1, w.handleDelivery)
}

// handleDelivery builds one job and publishes the result.
//
// If the AMQP channel closes, ctx is cancelled and the broker redelivers the job, possibly to another worker.
// The build continues for a grace period, in case this worker receives the job again. If that does not
// happen, the result is never published.
func (w *Worker) handleDelivery(ctx context.Context, d bus.Delivery) error {
	active := w.startOrResumeBuild(ctx, d)
	if active.wait(ctx) != nil {
		return w.requeueJobButKeepBuilding(active, context.Cause(ctx))
	}
	result := active.result
	if err := w.publishResult(ctx, d, result); err != nil {
		return w.requeueJobButKeepBuilding(active, err)
	}
	w.stopCurrentBuild()
	w.Log.Info("build finished", "build", result.ID, "module", result.Module, "outcome", result.Outcome, "manifest", result.Digest)
	return nil
}

// runJob parses the job and builds it. A malformed job is refused, using the delivery's correlation ID as the
// build ID.
func (w *Worker) runJob(ctx context.Context, d bus.Delivery) schema.Result {
	job, err := schema.ParseJob("job", d.Body)
	if err == nil && d.CorrelationID != "" && job.ID != d.CorrelationID {
		err = fmt.Errorf("job ID %q does not match the correlation ID %q", job.ID, d.CorrelationID)
	}
	if err != nil {
		now := time.Now().UTC()
		return schema.Result{
			Schema: schema.Version, ID: d.CorrelationID, Outcome: schema.OutcomeRefused, Builder: w.Builder.Name, Started: now, Ended: now,
			Error: &schema.BuildError{Reason: ReasonMalformedJob, Message: err.Error(), Remedy: "upgrade the builder and controller to the same release"},
		}
	}
	if job.Protocol != schema.Protocol && !job.IsUpgrade() {
		return w.refuseOtherProtocol(*job)
	}
	if job.Targets != nil && job.Targets.Declined[w.Builder.Name] > 0 {
		return w.Builder.declineAgain(*job)
	}
	w.Log.Info("build started", "build", job.ID, "repository", giturl.Redact(job.Repository), "path", job.Path, "attempt", d.Attempts)
	progress := w.startProgressSender(ctx, job.ID)
	defer progress.flushAndClose()
	// Only the build uses buildCtx. The log sender keeps ctx, so that a cancelled build can still send its
	// last lines.
	buildCtx, stop := w.watchCancellation(ctx, job.ID)
	defer stop()
	return w.Builder.Build(buildCtx, *job, progress.send)
}

// refuseOtherProtocol returns the result for a job from a controller of another release. Only an older controller shows its
// text: a newer one offers the job to another builder, or names the upgrade.
func (w *Worker) refuseOtherProtocol(job schema.Job) schema.Result {
	now := time.Now().UTC()
	return schema.Result{
		Schema: schema.Version, ID: job.ID, Outcome: schema.OutcomeFailed, Builder: w.Builder.Name, Started: now, Ended: now,
		Repository: job.Repository, Path: job.Path, Ref: job.Ref, Module: job.Module,
		Error: &schema.BuildError{
			Reason:  schema.ReasonBuilderOutdated,
			Message: "the builder on " + w.Builder.Name + " is of a newer release than the controller",
			Remedy:  "mesh rollback builder",
		},
	}
}

// publishResult publishes the result and waits for the broker's confirmation.
func (w *Worker) publishResult(ctx context.Context, d bus.Delivery, result schema.Result) error {
	if w.Builder.OnPhase != nil {
		w.Builder.OnPhase(schema.PhaseAnnounce)
	}
	body, err := json.Marshal(result)
	if err != nil {
		return fmt.Errorf("encode result of build %s: %w", result.ID, err)
	}
	id := d.CorrelationID
	if id == "" {
		id = result.ID
	}
	err = w.Bus.Publish(ctx, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyBuildResult, CorrelationID: id, Type: "build.result", Body: body,
	})
	if err != nil {
		return fmt.Errorf("publish result of build %s: %w", result.ID, err)
	}
	return nil
}

// progressSender publishes log lines in the background. If the broker is slow, it drops lines instead of
// blocking the build.
type progressSender struct {
	lines   chan schema.Progress
	dropped atomic.Int64
	done    chan struct{}
}

func (w *Worker) startProgressSender(ctx context.Context, id string) *progressSender {
	s := &progressSender{lines: make(chan schema.Progress, progressBuffer), done: make(chan struct{})}
	go func() {
		defer close(s.done)
		for p := range s.lines {
			if n := s.dropped.Swap(0); n > 0 {
				notice := p
				notice.Line = fmt.Sprintf("… %d lines omitted", n)
				w.sendProgress(ctx, id, notice)
			}
			w.sendProgress(ctx, id, p)
		}
	}()
	return s
}

func (w *Worker) sendProgress(ctx context.Context, id string, p schema.Progress) {
	body, err := json.Marshal(p)
	if err != nil {
		return
	}
	err = w.Bus.Publish(ctx, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyBuildProgress(id), CorrelationID: id, Type: "build.progress", Body: body,
	})
	if err != nil && ctx.Err() == nil && !errors.Is(err, bus.ErrUnrouted) { // ErrUnrouted means that there is no subscriber
		w.Log.Debug("failed to publish build progress", "build", id, "error", err)
	}
}

func (s *progressSender) send(p schema.Progress) {
	select {
	case s.lines <- p:
	default:
		s.dropped.Add(1)
	}
}

// flushAndClose waits until the queued log lines are sent, so that none arrives after the build's result.
func (s *progressSender) flushAndClose() {
	close(s.lines)
	<-s.done
}
