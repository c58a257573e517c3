package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// Fault injection points of a job's run.
const (
	pointJobCreated  Point = "job-created"  // the container exists, but its start is not recorded
	pointJobStarting Point = "job-starting" // the start is recorded, but the engine has not been asked
	pointJobStarted  Point = "job-started"
	pointJobEnded    Point = "job-ended" // the outcome is recorded, but not reported
)

// jobRun takes one run from its record to its reported outcome.
type jobRun struct {
	*jobService
	runner *jobRunner
	in     command.StartJobIn
	wanted context.Context // ends when the run is cancelled or the host stops
	// unobserved is set if the host or the engine was down during the run.
	unobserved bool
}

func (j *jobRun) containerName() string {
	return engine.RunName(j.cfg.Node, j.in.Job.ID, j.in.Run)
}

// note updates the record. A full disk must not keep the host from stopping a run or reporting its outcome.
func (j *jobRun) note(change func(*jobRecord)) {
	if err := j.runner.update(j.in.Run, change); err != nil {
		j.log.Error("failed to save the state of a job", "job", j.in.Job.ID, "error", err)
	}
}

func (j *jobRun) complete(ctx context.Context) {
	outcome := j.runner.record(j.in.Run).Outcome
	if outcome == nil {
		status := j.execute(ctx)
		if ctx.Err() != nil {
			return
		}
		status.Run, status.Message = j.in.Run, j.secrets.redactSecrets(j.in.Job.ID, status.Message)
		outcome = &status
		j.note(func(r *jobRecord) { r.Outcome = outcome })
		j.log.Info("job ended", "job", j.in.Job.ID, "run", j.in.Run, "state", status.State)
	}
	j.callFaultInjectionHook(pointJobEnded)
	report := func() error { return j.runner.publish(ctx, *outcome) }
	if j.isSandbox() {
		j.retainFailedBoot(ctx)
		report = func() error { j.endSandbox(*outcome); return nil }
	}
	if j.retry(ctx, report) && j.retry(ctx, func() error { return j.cleanUp(ctx) }) {
		j.note(func(r *jobRecord) {
			*r = jobRecord{Run: r.Run, StartBy: r.StartBy, Reported: true}
		})
	}
}

// retry calls step until it succeeds. It returns false if ctx is done first.
func (j *jobRun) retry(ctx context.Context, step func() error) bool {
	return ctx.Err() == nil && backoff.Retry(ctx, backoff.Policy{
		Delay: time.Second,
		OnRetry: func(err error, _ time.Duration) {
			j.log.Debug("retrying a step of a job", "job", j.in.Job.ID, "error", err)
		},
	}, step) == nil
}

// execute starts the container unless an earlier host process may have, and waits for the outcome.
func (j *jobRun) execute(ctx context.Context) command.JobStatus {
	resources := j.resolve() // also registers the secrets for redaction
	if j.unobserved = j.runner.record(j.in.Run).Started; j.unobserved {
		return j.await(ctx)
	}
	err := j.create(resources)
	j.callFaultInjectionHook(pointJobCreated)
	if j.wanted.Err() != nil {
		return j.stoppedStatus(api.JobCancelled)
	}
	if err == nil {
		err = j.runner.update(j.in.Run, func(r *jobRecord) { r.Started = true })
	}
	if err == nil {
		err = j.start(ctx)
	}
	if err != nil {
		downloadFailed := faultOf(err).Reason == schema.FaultDownloadFailed
		return command.JobStatus{State: api.JobFailed, Message: "not started: " + err.Error(), DownloadFailed: downloadFailed}
	}
	return j.await(ctx)
}

// start returns an error only if the container has certainly not started.
func (j *jobRun) start(ctx context.Context) error {
	j.callFaultInjectionHook(pointJobStarting)
	defer j.callFaultInjectionHook(pointJobStarted)
	// An orderly shutdown waits for the engine's response, so that it leaves no doubt.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := j.engine.Start(ctx, j.containerName()); ctx.Err() == nil && !engine.Unreachable(err) {
		return err
	}
	j.unobserved = true
	return nil
}

// await waits for the container to exit. The result is meaningless if ctx is done.
func (j *jobRun) await(ctx context.Context) command.JobStatus {
	for since := time.Now(); ctx.Err() == nil; {
		c, err := j.engine.Inspect(ctx, j.containerName())
		switch {
		case errors.Is(err, engine.ErrNotFound):
			return command.JobStatus{State: api.JobUnknown, Message: "the container was removed before the host saw it exit"}
		case err != nil:
			j.unobserved = true
		case c.Status == "exited" || c.Status == "dead":
			return j.exitStatus(ctx, c)
		case !c.Started.IsZero():
			if j.supervise(ctx, c) == nil {
				continue
			}
			j.unobserved = true
		case time.Since(since) > j.waits.JobStartGrace:
			return command.JobStatus{State: api.JobUnknown, Message: "the host or the container engine stopped while starting the container"}
		}
		backoff.Sleep(ctx, time.Second)
	}
	return command.JobStatus{}
}

// supervise reports a running container's output, and stops it when it times out or is cancelled.
func (j *jobRun) supervise(ctx context.Context, c engine.Container) error {
	allowed, cancel := context.WithCancel(j.wanted)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	defer cancel()
	if j.isSandbox() {
		reporting.Go(func() { j.watchSandbox(allowed, c); cancel() })
	} else {
		defer time.AfterFunc(time.Until(c.Started.Add(j.in.Job.JobTimeout())), cancel).Stop()
		reporting.Go(func() { j.reportProgress(allowed, c) })
	}
	if err := j.engine.Wait(allowed, c.ID); err == nil || allowed.Err() == nil || ctx.Err() != nil {
		return err
	}
	state := api.JobTimedOut
	if j.wanted.Err() != nil {
		state = api.JobCancelled
	}
	j.note(func(r *jobRecord) { r.StoppedAs = state })
	return j.protection.stopContainer(ctx, c.ID)
}

func (j *jobRun) exitStatus(ctx context.Context, c engine.Container) command.JobStatus {
	status := command.JobStatus{State: api.JobSucceeded, ExitCode: &c.ExitCode}
	switch stoppedAs := j.runner.record(j.in.Run).StoppedAs; {
	case stoppedAs != "":
		status = j.stoppedStatus(stoppedAs)
	case c.ExitCode < 0, c.ExitCode == 255 && j.unobserved: // the codes of Podman and Docker for a process that they lost
		status = command.JobStatus{State: api.JobUnknown, Message: "the node or its container engine stopped during the run"}
	case c.ExitCode != 0:
		status.State = api.JobFailed
		status.Message = containerRunState(j.engine.WithExitCause(ctx, c)).describeExit()
	default:
		if err := j.factory.written.keepJobChanges(ctx, j.in.Job, c); err != nil {
			status.State = api.JobFailed
			status.Message = err.Error()
		}
	}
	status.Started, status.Ended = c.Started, c.Finished
	status.Log, status.Dropped = j.readLog(ctx, c.ID)
	return status
}

func (j *jobRun) stoppedStatus(state string) command.JobStatus {
	if state == api.JobTimedOut {
		return command.JobStatus{State: state, Message: fmt.Sprintf(`stopped after %s, the job's "timeout"`, j.in.Job.JobTimeout())}
	}
	return command.JobStatus{State: state, Message: "cancelled by " + j.runner.record(j.in.Run).CancelledBy}
}
