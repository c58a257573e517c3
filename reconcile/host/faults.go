package host

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// faultError is an error whose kind the host reports.
type faultError struct {
	error
	fault schema.Fault
}

func (e faultError) Unwrap() error { return e.error }

// faultOf returns the kind of an error, or the zero value if it is unknown.
func faultOf(err error) schema.Fault {
	var known faultError
	switch {
	case errors.As(err, &known):
		return known.fault
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return schema.Fault{Reason: schema.FaultDiskFull}
	}
	return schema.Fault{}
}

// exitFault describes the process's last exit.
func (v runState) exitFault() schema.Fault {
	if v.outOfMemory {
		return schema.Fault{Reason: schema.FaultOutOfMemory, ExitCode: v.exitCode, MemoryLimit: v.memoryLimit}
	}
	return schema.Fault{Reason: schema.FaultExited, ExitCode: v.exitCode}
}

// describeExit puts exitFault into words.
func (v runState) describeExit() string {
	switch {
	case v.outOfMemory && v.memoryLimit > 0:
		return "ran out of memory (limits.memory is " + units.CustomSize("%.4g %s", float64(v.memoryLimit), 1024, []string{"B", "KiB", "MiB", "GiB", "TiB"}) + ")"
	case v.outOfMemory:
		return "ran out of memory (the node has too little, and limits.memory is not set)"
	case v.exitCode != nil:
		return fmt.Sprintf("exited with code %d", *v.exitCode)
	}
	return "exited"
}

// exitError returns the error for a process that has exited and is not restarted.
func (v runState) exitError() error { return faultError{errors.New(v.describeExit()), v.exitFault()} }

// crashError returns the error for a process that does not stay up, given the symptom.
func (v runState) crashError(symptom string) error {
	switch {
	case v.outOfMemory:
		symptom = v.describeExit() + "; " + symptom
	case v.exitCode != nil:
		symptom += fmt.Sprintf(", last exit code %d", *v.exitCode)
	}
	return faultError{errors.New(symptom), v.exitFault()}
}

// mustServe reports whether others rely on a resource's process to keep running. Any other process may finish its work
// and exit with code 0.
func mustServe(r schema.Resource) bool {
	return !r.RunOnce && (len(r.Routes) > 0 || len(r.Ports) > 0 || (r.Health != nil && hasProbe(*r.Health)))
}

// restartHistory tracks the restarts of a container or service, to detect that it keeps crashing.
type restartHistory struct {
	instance string      // identifies the container, or the service's definition
	count    int         // the instance's own count of its restarts
	times    []time.Time // of the latest restarts
	looping  bool        // it restarts too often to count as running
	crashes  int         // restarts since the process last had a stable run
	proved   time.Time   // when a new version passed its health check; crashes before then were part of its start
}

// recordRestarts returns a resource's history, updated with the state of its process, which last started at the given
// time. When an instance is first seen, its past restarts count only if the last one was recent.
func (h *Host) recordRestarts(id, instance string, v runState, started time.Time) restartHistory {
	h.mu.Lock()
	defer h.mu.Unlock()
	history := h.restarts[id]
	if history.instance != instance || v.restarts < history.count {
		history = restartHistory{instance: instance, proved: history.proved}
		if time.Since(started) > services.LoopWindow {
			history.count = v.restarts
		}
	}
	added := v.restarts - history.count
	for range min(added, services.LoopRestarts) {
		history.times = append(history.times, time.Now())
	}
	history.times = history.times[max(0, len(history.times)-services.LoopRestarts):]
	history.count, history.crashes, history.looping = v.restarts, history.crashes+added, services.Looping(history.times)
	if v.running && (time.Since(started) >= h.waits.RecoveredAfter || started.Before(history.proved)) {
		history.crashes = 0
	}
	h.restarts[id] = history
	return history
}

// forgetStartupCrashes records that a resource's new version has passed its health check.
func (h *Host) forgetStartupCrashes(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	history := h.restarts[id]
	history.proved = time.Now()
	h.restarts[id] = history
}

// unstable reports whether a process counts as crashing even while it runs. One kill for memory is enough, because it
// recurs unless someone acts.
func (r restartHistory) unstable(v runState) bool {
	return r.crashes >= services.LoopRestarts || (r.crashes > 0 && v.outOfMemory)
}

// describeCrashes describes a process's last exit, and how often it has been restarted.
func (v runState) describeCrashes() string {
	switch v.restarts {
	case 0:
		return v.describeExit()
	case 1:
		return v.describeExit() + "; restarted once"
	}
	return fmt.Sprintf("%s; restarted %d times", v.describeExit(), v.restarts)
}
