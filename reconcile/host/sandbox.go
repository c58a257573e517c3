package host

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// endedSandboxRetention is how long reports mention a sandbox that has ended.
const endedSandboxRetention = 5 * time.Minute

// isSandbox reports whether the run is a sandbox, whose state goes into reports instead of job statuses.
func (j *jobRun) isSandbox() bool {
	config, _ := vm.ConfigOf(j.in.Job)
	return config.Sandbox
}

func (r *jobRunner) handleDeadline(_ context.Context, order command.Order) (any, error) {
	var in command.JobDeadlineIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	refusal := command.Refuse(command.NotRunning, "sandbox %s no longer runs on %s", in.Run, r.cfg.Node)
	err := r.update(in.Run, func(record *jobRecord) {
		expired := !record.Deadline.IsZero() && clock.Now().After(record.Deadline)
		if expired || record.Reported || record.Outcome != nil || record.StoppedAs != "" {
			return
		}
		if refusal = nil; in.Revision > record.DeadlineRevision {
			record.Deadline, record.DeadlineRevision = in.Deadline, in.Revision
		}
	})
	return nil, errors.Join(refusal, err)
}

// watchSandbox returns when the sandbox must be stopped, or ctx is done. Its job's timeout applies until a command sets a deadline.
func (j *jobRun) watchSandbox(ctx context.Context, c engine.Container) {
	ctx, cancel := context.WithCancel(ctx)
	booting := make(chan struct{})
	defer func() { cancel(); <-booting }()
	go func() {
		defer close(booting)
		if err := j.awaitBoot(ctx, c); err != nil && ctx.Err() == nil {
			j.retainFailedBoot(ctx)
			j.saveSandboxStatus(vm.SandboxStatus{Ended: true, Message: err.Error()})
			cancel()
		}
	}()
	for {
		expired := time.Since(c.Started) > j.in.Job.JobTimeout()
		if deadline := j.runner.record(j.in.Run).Deadline; !deadline.IsZero() {
			expired = clock.Now().After(deadline)
		}
		if expired || !backoff.Sleep(ctx, time.Second) {
			return
		}
	}
}

// awaitBoot records that the guest is ready, unless an earlier host process has.
func (j *jobRun) awaitBoot(ctx context.Context, c engine.Container) error {
	if _, err := os.Stat(j.sandboxPath(j.in.Run)); err == nil {
		return nil
	}
	for {
		var stderr headBuffer
		switch code, err := j.engine.Run(ctx, c.ID, []string{vm.Program, vm.CommandWait}, nil, io.Discard, &stderr); {
		case err == nil && code == 0:
			j.saveSandboxStatus(vm.SandboxStatus{})
			return nil
		case err == nil && code == 1:
			return errors.New(strings.TrimPrefix(strings.TrimSpace(string(stderr)), "mesh-vm: "))
		case !backoff.Sleep(ctx, time.Second): // the engine is down, or the container has just exited
			return ctx.Err()
		}
	}
}

// retainFailedBoot stores the console as the template's previous run, unless the sandbox has booted or was cancelled.
func (j *jobRun) retainFailedBoot(ctx context.Context) {
	if _, err := os.Stat(j.sandboxPath(j.in.Run)); err == nil || j.wanted.Err() != nil || j.engine == nil {
		return
	}
	if err := j.logKeeper.commandMachine().RetainLog(ctx, j.containerName()); err != nil {
		j.log.Warn("failed to retain the console of a sandbox", "sandbox", j.in.Run, "error", err)
	}
}

// endSandbox records why a sandbox ended.
func (j *jobRun) endSandbox(outcome command.JobStatus) {
	status := vm.SandboxStatus{Ended: true, Message: outcome.Message}
	switch outcome.State {
	case api.JobSucceeded:
		status.Message = "the guest shut down"
	case api.JobTimedOut:
		status.Message = "expired"
	case api.JobFailed:
		for line := range strings.Lines(outcome.Log) { // omit the guest's console, which needs the permission for logs
			if strings.HasPrefix(line, "mesh-vm: ") || strings.HasPrefix(line, "qemu-system-") {
				status.Message += "; " + strings.TrimSpace(line)
			}
		}
	}
	j.saveSandboxStatus(status)
}

func (e *environment) sandboxPath(id string) string {
	return e.layout.statePath("sandboxes", id+".json")
}

// saveSandboxStatus retains the first cause of a sandbox's end.
func (j *jobRun) saveSandboxStatus(status vm.SandboxStatus) {
	var saved vm.SandboxStatus
	name := j.sandboxPath(j.in.Run)
	if files.ReadJSON(name, &saved) == nil && saved.Ended {
		return
	}
	status.Message = strings.ToValidUTF8(status.Message[:min(len(status.Message), maxErrorOutput)], "")
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), files.WriteJSON(name, status)); err != nil {
		j.log.Error("failed to save the state of a sandbox", "sandbox", j.in.Run, "error", err)
		_ = os.Remove(name) // the controller takes a missing sandbox for ended
	}
	trySignal(j.reportDue)
}

// addSandboxesToReport reads the statuses from disk, so that the first report after a restart is complete.
func (ir *inventoryReader) addSandboxesToReport(r *schema.Report) {
	statuses := map[string]vm.SandboxStatus{}
	names, _ := filepath.Glob(ir.sandboxPath("*"))
	for _, name := range names {
		var status vm.SandboxStatus
		switch info, err := os.Stat(name); {
		case err != nil || files.ReadJSON(name, &status) != nil:
		case status.Ended && time.Since(info.ModTime()) > endedSandboxRetention:
			_ = os.Remove(name)
		default:
			statuses[strings.TrimSuffix(filepath.Base(name), ".json")] = status
		}
	}
	if len(statuses) > 0 {
		setInventory(r, vm.InventorySandboxes, statuses)
	}
}
