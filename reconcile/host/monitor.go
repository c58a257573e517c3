package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// failuresToWithdraw is how many checks in a row must fail before a container gets no more requests.
const failuresToWithdraw = 3

// monitorSet follows the containers between updates.
type monitorSet struct {
	*environment
	gate        *dataGate
	healthLog   *healthLog
	monitorsDue *dueModules
	node        *nodeState
	notifier    *notifier
	prober      *prober
	protection  *protection
	releases    *lastGoodStore
	resolver    *resourceResolver
	routes      *backendRouter
	runners     *runner.Set
}

// monitorContainers runs a containerMonitor for each resource that needs one, until ctx is done. It then ends all
// health checks that are in progress.
func (ms *monitorSet) monitorContainers(ctx context.Context) {
	defer ms.prober.commands.stop()
	var running sync.WaitGroup
	defer running.Wait()
	wakeUps := map[string]chan struct{}{}
	for ctx.Err() == nil {
		due := ms.monitorsDue.take()
		wanted := ms.monitoredResources()
		for id, wake := range wakeUps {
			switch {
			case !wanted[id]:
				close(wake)
				delete(wakeUps, id)
			case due[schema.ModuleOf(id)], due[""]:
				trySignal(wake)
			}
		}
		for id := range wanted {
			if wakeUps[id] == nil {
				m, wake := &containerMonitor{monitorSet: ms, id: id}, make(chan struct{}, 1)
				wakeUps[id] = wake
				running.Go(func() { m.run(ctx, wake) })
			}
		}
		select {
		case <-ctx.Done():
		case <-ms.monitorsDue.signal:
		}
	}
}

// dueModules collects the modules whose monitors should poll. The empty name stands for all.
type dueModules struct {
	signal chan struct{}

	mu      sync.Mutex
	modules map[string]bool
}

func (d *dueModules) add(module string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.modules == nil {
		d.modules = map[string]bool{}
	}
	d.modules[module] = true
	trySignal(d.signal)
}

func (d *dueModules) take() map[string]bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	modules := d.modules
	d.modules = nil
	return modules
}

func (ms *monitorSet) monitoredResources() map[string]bool {
	if ms.engine == nil {
		return nil
	}
	ids := map[string]bool{}
	for id := range ms.routes.backends() {
		ids[id] = true
	}
	for _, r := range ms.releases.allResources() {
		if r.Health != nil && r.Health.RestartAfter > 0 {
			ids[r.ID] = true
		}
	}
	return ids
}

// containerMonitor follows one resource's container, independently of updates, which can take minutes. It
// keeps the backend's address and availability current, and enforces "restart-after". Only an update chooses the container.
type containerMonitor struct {
	*monitorSet
	id        string
	process   processHealth
	downSince time.Time // when the container was first found unavailable; zero while it is available
}

// processHealth is the history of health checks since a container last started.
type processHealth struct {
	probeResult
	started      time.Time
	failingSince time.Time
}

func (p *processHealth) record(err error) {
	if p.failures == 0 {
		p.failingSince = time.Now()
	}
	p.probeResult = p.followedBy(err)
}

func (p *processHealth) available(check *healthCheck) bool {
	return p.passed && p.failures < cmp.Or(check.retries, failuresToWithdraw)
}

func (p *processHealth) starting(check *healthCheck) bool {
	return !p.passed && time.Since(p.started) < check.startupTimeout()
}

// worthWaitingFor reports whether an unavailable container is starting, or is too busy to answer its check, as a server
// with one worker is during a long request.
func (p *processHealth) worthWaitingFor() bool {
	return !p.passed || errors.Is(p.err, context.DeadlineExceeded)
}

// needsRestart reports whether "restart-after" is reached. The quicker checks after a failure do not bring that forward.
func (p *processHealth) needsRestart(check *healthCheck) bool {
	return check.RestartAfter > 0 && p.failures >= check.RestartAfter && !p.starting(check) &&
		p.at.Sub(p.failingSince)/check.interval() >= time.Duration(check.RestartAfter-1)
}

func (p *processHealth) nextCheck(check *healthCheck, recheck time.Duration) time.Time {
	switch {
	case p.starting(check):
		return p.at.Add(startupPollInterval(p.at.Sub(p.started)))
	case p.failures > 0:
		return p.at.Add(recheck)
	}
	return p.at.Add(check.interval())
}

// run polls when a check is due or wake is signalled, until wake is closed or ctx is done.
func (m *containerMonitor) run(ctx context.Context, wake <-chan struct{}) {
	for open := true; open && ctx.Err() == nil; {
		select {
		case <-time.After(m.poll(ctx)):
		case _, open = <-wake:
		case <-ctx.Done():
		}
	}
}

// poll inspects the container, acts on its health, and returns the time until the next poll.
func (m *containerMonitor) poll(ctx context.Context) time.Duration {
	backend := m.routes.backends()[m.id]
	c, err := m.engine.Inspect(ctx, cmp.Or(backend.Container, engine.Name(m.cfg.Node, m.id)))
	if err != nil && !errors.Is(err, engine.ErrNotFound) {
		return m.waits.Recheck // containers can outlive their engine, so leave the backend alone
	}
	check := m.checkFor(c)
	if !c.Running() || !c.Carries(m.ownerLabels()) || m.gate.holds(schema.ModuleOf(m.id)) {
		m.process = processHealth{}
		m.updateBackend(ctx, backend, c, check)
		return m.waits.Recheck
	}
	if !c.Started.Equal(m.process.started) {
		m.process = processHealth{started: c.Started}
	}
	if !m.process.passed && isServing(backend) && backend.PID == c.PID {
		m.process.record(nil) // an update or an earlier host process has checked it
	}
	if !time.Now().Before(m.process.nextCheck(check, m.waits.Recheck)) {
		m.runCheck(ctx, c, check)
	}
	m.updateBackend(ctx, backend, c, check)
	if m.process.needsRestart(check) && !m.protection.isSuspended(c.ID) {
		m.restartUnhealthy(ctx, c, check)
	}
	return time.Until(m.process.nextCheck(check, m.waits.Recheck))
}

// checkFor returns the health check of the version that c runs. It is empty, and always passes, if there is none.
func (m *containerMonitor) checkFor(c engine.Container) *healthCheck {
	released := m.releases.findResource(m.id)
	r := released.Resource
	if d := m.node.currentDeclaration(); d != nil && released.Spec != c.Labels[engine.LabelSpec] {
		for _, declared := range d.Resources {
			if declared.ID == m.id && declared.Type == schema.TypeContainer {
				r = declared
			}
		}
	}
	w := DesiredResource{Resource: r}
	if r.ExpandCommand {
		w.unsealed, _ = m.resolver.unsealContainerSecrets(r) // an update reports the error
	}
	return cmp.Or(pathResolver{}.healthCheckFor(w, c), &healthCheck{})
}

func (m *containerMonitor) runCheck(ctx context.Context, c engine.Container, check *healthCheck) {
	err := m.prober.runCheck(ctx, check, c.ID)
	if ctx.Err() != nil {
		return
	}
	changed := (err == nil) != (m.process.err == nil)
	m.process.record(err)
	if !c.Previous {
		m.healthLog.recordHealthCheckResult(m.id, err)
	}
	if changed {
		m.notifier.notifyModuleChanged(schema.ModuleOf(m.id))
	}
}

// updateBackend gives the backend the container's address if it is available. While the container restarts or is busy,
// the ingress holds requests, for at most one startup timeout.
func (m *containerMonitor) updateBackend(ctx context.Context, stored control.Backend, c engine.Container, check *healthCheck) {
	if stored.Container == "" { // the resource has no routes, or an update is replacing its container
		return
	}
	b := control.Backend{ID: stored.ID, CopyOf: stored.CopyOf, Container: stored.Container, Routes: stored.Routes}
	if m.process.available(check) {
		b.Address = m.prober.findListeningAddress(ctx, c, backendPorts(stored), stored.Address)
		b.PID, m.downSince = c.PID, time.Time{}
	} else {
		m.downSince = cmp.Or(m.downSince, time.Now())
		b.Held = m.process.worthWaitingFor() && time.Since(m.downSince) < check.startupTimeout()
	}
	if b.Address == stored.Address && b.PID == stored.PID && b.Held == stored.Held && stored.Running() {
		return
	}
	m.logIngressError(m.id, m.ingressClient().SwitchIf(ctx, b, func(now control.Backend) bool { return reflect.DeepEqual(now, stored) }))
	m.notifier.notifyModuleChanged(schema.ModuleOf(m.id))
}

// restartUnhealthy restarts c, unless an update or command is changing its module. The next failed check tries again.
func (m *containerMonitor) restartUnhealthy(ctx context.Context, c engine.Container, check *healthCheck) {
	unlock, locked := m.runners.TryLock(schema.ModuleOf(m.id))
	if !locked {
		return
	}
	defer unlock()
	if now, err := m.engine.Inspect(ctx, c.ID); err != nil || !now.Running() || !now.Started.Equal(c.Started) {
		return
	}
	cause := fmt.Sprintf("unhealthy (restart-after is %d): %s", check.RestartAfter, m.process.err)
	m.process, m.downSince = processHealth{}, time.Time{}
	m.updateBackend(ctx, m.routes.backends()[m.id], c, check)
	if err := m.engine.Restart(ctx, c.ID); err != nil {
		m.log.Warn("failed to restart an unhealthy container", "resource", m.id, "error", err)
		return
	}
	m.node.recordRepair(Step{ID: m.id, Action: Restart, Reason: cause})
}
