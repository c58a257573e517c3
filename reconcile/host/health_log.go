package host

import (
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/services"
)

// healthLog holds the results of each resource's health checks, and its restarts. nodeState.mu guards the maps.
type healthLog struct {
	*environment
	node *nodeState

	health         map[string]probeResult
	restarts       map[string]restartHistory
	waitingSince   sync.Map // maps a resource id to the time at which the host began waiting for it to become healthy
	healthProgress sync.Map // maps a resource id to the *uptime that its wait has observed
}

// probeResult is the latest result of a resource's health check.
type probeResult struct {
	at       time.Time
	err      error
	failures int  // consecutive failures
	passed   bool // the health check has passed at least once since the host started the resource
}

func (m probeResult) healthy(check *healthCheck) bool {
	return m.passed && m.failures < max(1, check.retries)
}

// followedBy returns the result after one more check, which returned err.
func (m probeResult) followedBy(err error) probeResult {
	if err == nil {
		return probeResult{at: time.Now(), passed: true}
	}
	return probeResult{at: time.Now(), err: err, passed: m.passed, failures: m.failures + 1}
}

func (l *healthLog) recordHealthCheckResult(id string, err error) {
	l.node.mu.Lock()
	defer l.node.mu.Unlock()
	l.health[id] = l.health[id].followedBy(err)
}

// markHealthPending records that a resource about to be started still has to pass its health check. The
// record survives a host restart. Every later update repeats the check, until it succeeds or the
// resource's definition changes.
func (l *healthLog) markHealthPending(w DesiredResource, step Step) {
	if step.Action != Start {
		l.waitingSince.Delete(w.ID)
		l.healthProgress.Delete(w.ID)
	}
	l.node.updateState(func(s *state) {
		s.Unproven[w.ID] = w.Spec
		delete(l.health, w.ID)
	})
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
func (l *healthLog) recordRestarts(id, instance string, v runState, started time.Time) restartHistory {
	l.node.mu.Lock()
	defer l.node.mu.Unlock()
	history := l.restarts[id]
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
	if v.running && (time.Since(started) >= l.waits.RecoveredAfter || started.Before(history.proved)) {
		history.crashes = 0
	}
	l.restarts[id] = history
	return history
}

// forgetStartupCrashes records that a resource's new version has passed its health check.
func (l *healthLog) forgetStartupCrashes(id string) {
	l.node.mu.Lock()
	defer l.node.mu.Unlock()
	history := l.restarts[id]
	history.proved = time.Now()
	l.restarts[id] = history
}

// unstable reports whether a process counts as crashing even while it runs. One kill for memory is enough, because it
// recurs unless someone acts.
func (r restartHistory) unstable(v runState) bool {
	return r.crashes >= services.LoopRestarts || (r.crashes > 0 && v.outOfMemory)
}
