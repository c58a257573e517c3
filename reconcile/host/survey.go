package host

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// The phases of a resource, as a report gives them.
const (
	PhaseApplied  = "applied"
	PhaseRunning  = "running"
	PhaseStarting = "starting"
	PhaseFailing  = "failing"
	PhaseFailed   = "failed"
	PhaseStopped  = "stopped"
)

// healthMark is the last answer of a health check.
type healthMark struct {
	at       time.Time
	err      error
	failures int  // in a row
	passed   bool // at least once since the host started the resource
}

// restartMark follows a container's count of restarts, to see a loop.
type restartMark struct {
	container string
	count     int
	times     []time.Time
}

// surveyTarget observes the machine once and updates the statuses and volumes of the next report.
func (h *Host) surveyTarget(ctx context.Context) {
	d := h.target()
	if d == nil {
		return
	}
	wanted, p := h.effective(*d, h.rollbacksOf(*d))
	s, err := h.look(ctx, wanted)
	if err != nil {
		return
	}
	checks := h.probeAll(ctx, wanted, s, p)
	statuses := make([]schema.ResourceStatus, 0, len(wanted))
	for _, w := range wanted {
		statuses = append(statuses, h.status(ctx, w, s, checks[w.ID]))
	}
	for _, r := range d.Resources {
		if _, ok := findWanted(wanted, r.ID); !ok { // only the version that was rolled back has it
			statuses = append(statuses, h.explain(schema.ResourceStatus{ID: r.ID, Type: r.Type, Phase: PhaseFailed}, Wanted{Resource: r}, Item{}))
		}
	}
	volumes := h.surveyVolumes(ctx, s)
	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx.Err() != nil || h.declaration.Epoch != d.Epoch || h.declaration.Generation != d.Generation {
		return
	}
	if !reflect.DeepEqual(h.statuses, statuses) || !reflect.DeepEqual(h.volumes, volumes) {
		h.statuses, h.volumes = statuses, volumes
		nudge(h.tell)
	}
}

// probeAll runs the health checks that are due, concurrently, and returns the check of each running resource.
func (h *Host) probeAll(ctx context.Context, wanted []Wanted, s sight, p paths) map[string]*healthCheck {
	checks := map[string]*healthCheck{}
	var probing sync.WaitGroup
	for _, w := range wanted {
		item, c := s.observed.Items[w.ID], s.containers[w.ID]
		if released := h.releases.find(w.ID); item.Spec != w.Spec && item.Spec == released.Spec {
			w.Resource = released.Resource // the old version still runs, and may not pass the new check
		}
		check := p.health(w, c)
		if check == nil || !item.Running {
			continue
		}
		checks[w.ID] = check
		h.mu.Lock()
		mark := h.health[w.ID]
		h.mu.Unlock()
		if time.Since(mark.at) < cmp.Or(seconds(check.Interval), defaultInterval) && mark.healthy(check) {
			continue
		}
		probing.Go(func() {
			if err := h.prober.probe(ctx, check.Health, c.ID); ctx.Err() == nil {
				h.recordProbe(w.ID, err)
			}
		})
	}
	probing.Wait()
	return checks
}

func (m healthMark) healthy(check *healthCheck) bool {
	return m.passed && m.failures < max(1, check.retries)
}

func (h *Host) recordProbe(id string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	mark := healthMark{at: time.Now(), passed: true}
	if err != nil {
		mark.err, mark.passed, mark.failures = err, h.health[id].passed, h.health[id].failures+1
	}
	h.health[id] = mark
}

func (h *Host) status(ctx context.Context, w Wanted, s sight, check *healthCheck) schema.ResourceStatus {
	status := schema.ResourceStatus{ID: w.ID, Type: w.Type}
	item := s.observed.Items[w.ID]
	switch w.Type {
	case schema.TypeContainer:
		h.containerStatus(ctx, &status, w, s, check)
	case schema.TypeService:
		h.serviceStatus(&status, w, s, check)
	default:
		status.Phase, status.Drift = PhaseApplied, item.Drift
		if w.Type == schema.TypeArchive {
			status.Digest = w.Digest
		}
		if item.Spec != w.Spec {
			status.Phase, status.Digest = PhaseFailed, ""
		}
	}
	status.Message = h.secrets.redact(w.ID, status.Message)
	return h.explain(status, w, item)
}

// explain adds the result of the last pass to an observed status.
func (h *Host) explain(status schema.ResourceStatus, w Wanted, item Item) schema.ResourceStatus {
	h.mu.Lock()
	f, failed := h.failures[w.ID]
	if one, isHeld := h.state.Held[w.ID]; isHeld && one.Spec == w.Spec {
		f, failed = failure{cause: one.Cause, back: true}, true
	}
	pending := h.state.Outcome == ""
	h.mu.Unlock()
	unproven := item.Unproven && item.Spec == w.Spec
	switch {
	case failed && f.back:
		status.Message = "put back: " + f.cause
	case failed:
		status.Message = f.cause
		if unproven && item.Running {
			status.Phase = PhaseFailing // being up now and then is not health
		} else if status.Phase != PhaseRunning && status.Phase != PhaseFailing {
			status.Phase = PhaseFailed
		}
	case unproven && (pending || status.Phase == PhaseRunning), pending && item.Spec != w.Spec && status.Phase != PhaseRunning:
		status.Phase = PhaseStarting
	}
	return status
}

func (h *Host) containerStatus(ctx context.Context, status *schema.ResourceStatus, w Wanted, s sight, check *healthCheck) {
	c, ok := s.containers[w.ID]
	if c.Labels[engine.LabelSpec] != w.Spec && h.completed(w) {
		status.Phase = PhaseStopped
		_, status.Digest, _ = strings.Cut(w.Image, "@")
		return
	}
	if !ok {
		status.Phase = PhaseFailed
		return
	}
	looping := h.countRestarts(w.ID, c)
	v := vitalOf(c)
	if when, byHand := stoppedByHand(c); byHand {
		status.Drift = stoppedText(when)
	} else if when, before := h.remembered().Stopped[w.ID]; before {
		status.Drift = stoppedText(when) + ", and started again as declared"
	}
	status.Digest, status.Restarts, status.Since, status.LastExit = c.Reference, c.Restarts, c.Started, v.exit
	if _, digest, found := strings.Cut(c.Reference, "@"); found {
		status.Digest = digest
	}
	h.livePhase(status, check, v, looping)
	if status.Phase == PhaseFailing && status.Message == "" {
		status.Message = h.engine.Tail(ctx, c.ID, 10)
	}
}

func (h *Host) serviceStatus(status *schema.ResourceStatus, w Wanted, s sight, check *healthCheck) {
	service, ok := s.services[w.ID]
	if !ok {
		status.Phase = PhaseFailed
		return
	}
	v := serviceVital(service)
	status.Restarts, status.Since, status.LastExit = service.Restarts, service.Since, service.LastExit
	h.livePhase(status, check, v, service.Looping)
	switch {
	case v.problem != "":
		status.Phase, status.Message = PhaseFailed, v.problem
	case status.Phase == PhaseFailing && status.Message == "":
		status.Message = h.supervisor.Tail(w.ID)
	}
}

// livePhase judges what runs: being up is not enough.
func (h *Host) livePhase(status *schema.ResourceStatus, check *healthCheck, v vital, looping bool) {
	h.mu.Lock()
	mark, checked := h.health[status.ID]
	h.mu.Unlock()
	switch {
	case v.ended && v.exit != nil && *v.exit != 0:
		status.Phase = PhaseFailed
	case v.ended:
		status.Phase = PhaseStopped
	case !v.running, looping:
		status.Phase = PhaseFailing
	case check == nil, mark.healthy(check):
		status.Phase = PhaseRunning
	case !checked, check.retries > 0 && !mark.passed && time.Since(status.Since) < check.window():
		status.Phase = PhaseStarting
	default:
		status.Phase, status.Message = PhaseFailing, mark.err.Error()
	}
}

// countRestarts notes when a container's count of restarts grows. Of one seen for the first
// time the restarts count when the last was a moment ago.
func (h *Host) countRestarts(id string, c engine.Container) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	mark := h.restarts[id]
	if mark.container != c.ID || c.Restarts < mark.count {
		mark = restartMark{container: c.ID}
		if time.Since(c.Started) > services.LoopWindow {
			mark.count = c.Restarts
		}
	}
	for range min(c.Restarts-mark.count, services.LoopRestarts) {
		mark.times = append(mark.times, time.Now())
	}
	mark.count = c.Restarts
	mark.times = mark.times[max(0, len(mark.times)-services.LoopRestarts):]
	h.restarts[id] = mark
	return services.Looping(mark.times)
}

// Report says what the host knows of its node, with a sequence number that only grows.
func (h *Host) Report(ctx context.Context) schema.Report {
	h.remember(func(s *state) { s.Sequence++ })
	capabilities, devices := h.capabilities(ctx), h.devices()
	var images []string
	if slices.Contains(capabilities, schema.CapabilityContainers) {
		images = h.readyImages(ctx)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	r := schema.Report{
		Schema: schema.Version, Node: h.cfg.Node, Epoch: h.state.Epoch, Seen: h.state.Seen,
		Applied: h.state.Applied, AppliedHash: h.state.AppliedHash, Sequence: h.state.Sequence,
		Outcome: h.state.Outcome, Cause: h.state.Cause,
		Resources: append([]schema.ResourceStatus{}, h.statuses...), Capabilities: capabilities,
		Agent: schema.Agent{
			Version: h.cfg.Version, Schema: schema.Version, Clock: clock.Now().UTC(),
			Platform: runtime.GOOS + "/" + runtime.GOARCH, Address: h.cfg.Address,
			DiskFree: files.FreeSpace(h.layout.State), MemoryFree: memoryFree(),
		},
	}
	inventory(&r, schema.InventoryDevices, devices)
	inventory(&r, schema.InventoryCapacity, capacity("", h.layout.State))
	if h.volumes != nil {
		inventory(&r, schema.InventoryVolumes, h.volumes)
	}
	if manifests := h.releases.manifests(h.state.Held); len(manifests) > 0 || h.state.Outcome != "" && h.statuses != nil {
		inventory(&r, schema.InventoryReleases, manifests)
	}
	if images != nil {
		inventory(&r, schema.InventoryImages, images)
	}
	if r.Refused = h.state.Refused; r.Refused > 0 {
		r.Outcome, r.Cause = OutcomeRefused, h.state.RefusedCause
	}
	return r
}

// Summary is a status in one line.
func Summary(r schema.Report) string {
	running := 0
	for _, one := range r.Resources {
		if one.Phase == PhaseRunning || one.Phase == PhaseApplied || one.Phase == PhaseStopped {
			running++
		}
	}
	pass := "nothing to apply yet"
	if r.Outcome != "" {
		pass = "last pass " + r.Outcome
	}
	return fmt.Sprintf("%s: generation %d applied, %d seen, %d of %d resources well, %s",
		r.Node, r.Applied, r.Seen, running, len(r.Resources), pass)
}
