package host

import (
	"context"
	"encoding/json"
	"maps"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/schema"
)

// sampleQuickly is how long after a request or a new version the host reads the ingress's counters at a short interval. At other times
// only a report reads them, so that an idle node stays idle.
const sampleQuickly = 30 * time.Second

// errorWatch follows the share of each module's requests that fail. It only reports: errors withdraw and restart nothing.
type errorWatch struct {
	*environment
	wake chan struct{}

	mu       sync.Mutex
	tracker  errorrate.Tracker
	totals   map[counterID]control.Counts // at the last reading
	readAt   time.Time
	activeAt time.Time
	statuses map[string]errorrate.Status
}

// counterID identifies one of the ingress's counters. Two processes run during its upgrade.
type counterID struct {
	pid       int
	container string
}

// watchErrors samples the counters while there are requests, and has a changed verdict reported at once.
func (w *errorWatch) watchErrors(ctx context.Context) {
	var next <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-next:
		}
		changed, active := w.sample(ctx)
		if changed {
			trySignal(w.resultDue)
		}
		next = nil
		if active {
			next = time.After(errorrate.SampleInterval)
		}
	}
}

// sample reads the counters. It reports whether a verdict has changed, and whether there were requests or updates lately.
func (w *errorWatch) sample(ctx context.Context) (changed, active bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, w.waits.ProbeTimeout)
	defer cancel()
	responses, err := w.ingressClient().Broadcast(ctx, control.Request{Op: control.OpCounts})
	if err != nil { // an older ingress counts nothing
		w.log.Debug("failed to read the ingress's request counts", "error", err)
	}
	if len(responses) == 0 {
		w.statuses = nil
		return false, false
	}
	now := time.Now()
	w.addSamples(responses, now)
	before := w.statuses
	w.statuses = w.tracker.Statuses(now)
	for module, status := range w.statuses {
		changed = changed || status.Verdict != before[module].Verdict || status.Outage.MostFail() != before[module].Outage.MostFail()
	}
	return changed, now.Sub(w.activeAt) < sampleQuickly
}

func (w *errorWatch) addSamples(responses []control.Response, now time.Time) {
	totals := map[counterID]control.Counts{}
	exists := map[string]bool{}
	for _, response := range responses {
		for container, total := range response.Counts {
			id := counterID{response.PID, container}
			totals[id] = total
			exists[container] = true
			if sample := countedSince(w.totals[id], total); sample.Requests > 0 {
				sample.From = w.readAt
				sample.To = now
				w.tracker.Add(container, sample)
				w.activeAt = now
			}
		}
	}
	w.tracker.DropUnless(func(container string) bool { return exists[container] })
	w.totals = totals
	w.readAt = now
}

// countedSince returns the difference between two readings of a counter, which starts again if its container is held.
func countedSince(before, now control.Counts) errorrate.Sample {
	added := control.Counts{Requests: now.Requests - before.Requests, Errors: now.Errors - before.Errors, Unavailable: now.Unavailable - before.Unavailable}
	if added.Unavailable < 0 || added.Errors < added.Unavailable || added.Requests < added.Errors {
		added = now
	}
	return errorrate.Sample{Requests: added.Requests, Errors: added.Errors, Unavailable: added.Unavailable}
}

// expectSwitch reads the old container's last counts before a new one replaces it, and starts to sample quickly.
func (w *errorWatch) expectSwitch(ctx context.Context) {
	w.mu.Lock()
	w.activeAt = time.Now()
	w.mu.Unlock()
	if changed, _ := w.sample(ctx); changed {
		trySignal(w.resultDue)
	}
	trySignal(w.wake)
}

// setVersion attributes a module's backends to its last working version, which is nil if the module was removed.
func (w *errorWatch) setVersion(module string, release *lastGoodRelease, generation int64, backends map[string]control.Backend) {
	version := errorrate.Version{Generation: generation, Containers: map[string]string{}}
	for id, b := range backends {
		if schema.ModuleOf(id) == module && b.Container != "" && release != nil {
			version.Containers[b.Container] = b.Group()
		}
	}
	if len(version.Containers) > 0 {
		text, _ := json.Marshal([]any{release.Manifest, release.Resources}) // cannot fail: the host has stored it
		version.ID = schema.Digest(text)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tracker.SetVersion(module, version, time.Now())
}

// currentStatuses returns the statuses for a report.
func (w *errorWatch) currentStatuses(ctx context.Context) map[string]errorrate.Status {
	w.mu.Lock()
	wasIdle := time.Since(w.activeAt) >= sampleQuickly
	w.mu.Unlock()
	if _, active := w.sample(ctx); active && wasIdle {
		trySignal(w.wake)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.statuses)
}
