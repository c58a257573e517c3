package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/reconcile/host/streams"
	"github.com/mesh-control/mesh/schema"
)

const (
	// A new container or service counts as started once requiredSamples consecutive polls, over at least
	// its required uptime, have found it running.
	requiredSamples = 5
	sampleInterval  = 300 * time.Millisecond
)

// startupPollInterval returns the pause between the health checks of a process that has not passed one yet. It grows
// with the process's age, so that a quick start is noticed quickly and a slow one is not slowed further.
func startupPollInterval(age time.Duration) time.Duration {
	return min(max(age/10, 5*time.Millisecond), sampleInterval)
}

// runState is the process state of a container or service.
type runState struct {
	running    bool
	ended      bool // exited, and its restart policy does not restart it
	exitCode   *int // of the last exit, if known
	restarts   int
	startError string
	started    time.Time // set only for a container
	pid        int       // set only for a service
	networkPID int       // a process in a container's network

	outOfMemory bool // the last exit was a kill for lack of memory
	memoryLimit int64
}

// healthWait describes the wait for a newly started container or service.
type healthWait struct {
	check     *healthCheck // nil if there is none
	container string       // "" for a service
	inspect   func(context.Context) (runState, error)
	since     time.Time     // when the host began waiting
	grace     time.Duration // how long crashes are tolerated
	minWindow time.Duration // extends the check's window
	uptime    time.Duration // how long the process must run without interruption
	// errorLimit, if set, is how long the check may get a [brokenPageError].
	errorLimit time.Duration
	// mustStayUp counts the required uptime from the passed check, and tolerates no crash after it. It is for a
	// process that takes over from one that still works.
	mustStayUp bool
	mustServe  bool // even an exit with code 0 is a failure
	cloudInit  bool // it is a VM whose cloud-init must succeed first
	// onHealthy, if set, is called as soon as the check passes. The wait can still fail afterwards.
	onHealthy func()
	// progress, if set, carries the observed uptime from an interrupted wait to the next.
	progress *uptime
}

// newHealthWait returns a wait that starts now. c is w's container, or the zero value for a service.
func (ob *observer) newHealthWait(p *modulePlan, w DesiredResource, c engine.Container) healthWait {
	inspect := func(ctx context.Context) (runState, error) {
		if w.Type == schema.TypeService {
			return ob.inspectServiceState(w.ID)
		}
		return ob.inspectContainerState(ctx, c.ID)
	}
	uptime := ob.waits.Uptime(w.Resource)
	if isStaticServer(c) { // Mesh's own server does not crash once it listens
		uptime = 0
	}
	return healthWait{
		check: p.paths.healthCheckFor(w, c), container: c.ID, inspect: inspect, cloudInit: reportsCloudInit(w.Resource),
		since: time.Now(), uptime: uptime, mustStayUp: w.Handover, mustServe: mustServe(w.Resource),
	}
}

// uptime tracks how long a process has run without interruption.
type uptime struct {
	since    time.Time
	samples  int
	restarts int
	healthy  bool
	pid      int
	started  time.Time

	cloudInit cloudInitWait
}

func newUptime(v runState) uptime {
	return uptime{since: time.Now(), restarts: v.restarts, pid: v.pid, started: v.started}
}

// resumeUptime returns the progress of an interrupted wait if the same process still runs, or else starts from zero.
func (w healthWait) resumeUptime(v runState) *uptime {
	up := cmp.Or(w.progress, &uptime{})
	sameProcess := v.running && v.restarts == up.restarts && v.pid == up.pid && v.started.Equal(up.started)
	if up.samples == 0 || !sameProcess {
		*up = newUptime(v)
	}
	if up.healthy && w.onHealthy != nil {
		w.onHealthy()
	}
	return up
}

func (u uptime) stable(required time.Duration) bool {
	return u.samples >= requiredSamples && time.Since(u.since) >= required
}

// waitHealthy waits until a process has stayed up and passed its health check, if it has one.
func (p *prober) waitHealthy(ctx context.Context, wait healthWait) error {
	first, err := wait.inspect(ctx)
	if err != nil {
		return err
	}
	up := wait.resumeUptime(first)
	var probeErr error
	unbroken := time.Now()
	for now := first; err == nil; now, err = wait.inspect(ctx) {
		if up.samples++; !now.running || now.restarts != up.restarts {
			if up.healthy && wait.mustStayUp {
				return now.crashError("process exited after passing its health check")
			}
			*up = newUptime(now)
		}
		inGrace := time.Since(wait.since) < wait.grace
		if inGrace {
			first.restarts = now.restarts
		}
		if now.ended && wait.mustServe {
			return now.exitError()
		}
		if done, err := checkProcessExitAndRestarts(now, first, wait.check != nil || inGrace); done || err != nil {
			return err
		}
		if wait.check != nil && now.running && !up.healthy {
			probeErr = p.probeStartingProcess(ctx, wait, now.pid, up)
		}
		if !errors.As(probeErr, new(brokenPageError)) {
			unbroken = time.Now()
		}
		if wait.errorLimit > 0 && time.Since(unbroken) > wait.errorLimit {
			return faultError{fmt.Errorf("not healthy for %s while visitors wait: %w", wait.errorLimit, probeErr), schema.Fault{Reason: schema.FaultCheckFailed}}
		}
		if errors.Is(probeErr, errCloudInitFailed) {
			return faultError{probeErr, schema.Fault{Reason: schema.FaultCheckFailed}}
		}
		pause := min(sampleInterval, wait.uptime/(requiredSamples-1))
		if wait.check != nil && !up.healthy {
			inAgentGrace := errors.Is(probeErr, vm.ErrNoAgent) // the check itself has passed
			if limit := max(wait.check.startupTimeout(), wait.grace, wait.minWindow); time.Since(wait.since) > limit && !inAgentGrace {
				return notHealthyError(now, limit, probeErr, wait.check)
			}
			pause = startupPollInterval(time.Since(wait.since))
		} else if up.stable(wait.uptime) {
			return nil
		}
		if !backoff.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
	return err
}

// notHealthyError explains why a process has not passed its health check in time. probeErr is nil if it was never checked.
func notHealthyError(v runState, limit time.Duration, probeErr error, check *healthCheck) error {
	if probeErr == nil || v.outOfMemory {
		return v.crashError(fmt.Sprintf("not healthy within %s: process does not stay up", limit))
	}
	cause, otherPort := explainListening(streams.ListenAddresses(v.networkPID), check.containerPorts())
	if len(check.routes) == 0 { // the hint for that port would change a route
		otherPort = 0
	}
	if cause != "" {
		probeErr = fmt.Errorf("%s: %w", cause, probeErr)
	}
	return faultError{fmt.Errorf("not healthy within %s (health.window): %w", limit, probeErr), schema.Fault{Reason: schema.FaultCheckFailed, OtherPort: otherPort}}
}

// probeStartingProcess runs the health check once, and records a success in up.
func (p *prober) probeStartingProcess(ctx context.Context, wait healthWait, pid int, up *uptime) error {
	wait.check.mainPID = pid
	if err := p.runStartupCheck(ctx, wait, up); err != nil {
		return err
	}
	up.healthy = true
	if wait.mustStayUp {
		up.since = time.Now()
	}
	if wait.onHealthy != nil {
		wait.onHealthy()
	}
	return nil
}

// checkProcessExitAndRestarts reports whether a process has exited successfully. It returns an error if the
// process has failed or restarted too often. With allowRestarts, "too often" means a crash loop. Otherwise it
// means any restart since the first observation.
func checkProcessExitAndRestarts(now, first runState, allowRestarts bool) (done bool, err error) {
	restarts := now.restarts - first.restarts
	switch {
	case now.startError != "":
		return false, errors.New(now.startError)
	case now.ended && now.exitCode != nil && *now.exitCode != 0:
		return false, now.exitError()
	case now.ended:
		return true, nil
	case restarts >= services.LoopRestarts, restarts > 0 && !allowRestarts:
		return false, now.crashError("process keeps restarting")
	case !now.running && !allowRestarts:
		return false, now.crashError("process does not stay up")
	}
	return false, nil
}
