package host

import (
	"context"
	"reflect"
	"slices"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// keepsServing reports whether old, a container of the last working version, can serve its routes until the update
// has succeeded.
func (u *moduleUpdate) keepsServing(old engine.Container) bool {
	released := u.release.findResource(old.Resource()).Resource
	next, declared := findResourceByID(u.resources, old.Resource())
	bothCanRun := old.Running() && canOverlap(released) && (!declared || canOverlap(next.Resource))
	if !bothCanRun {
		return false
	}
	// The image may add volumes that the declaration does not show.
	if slices.ContainsFunc(old.Mounts, func(m engine.Mount) bool { return m.Volume != "" && m.Writable }) {
		return false
	}
	return !declared || u.fitsTwice(old)
}

// canOverlap reports whether r has routes, and needs nothing that two containers cannot share.
func canOverlap(r schema.Resource) bool {
	return len(r.Routes) > 0 && len(r.Ports) == 0 && len(r.Devices) == 0 && !slices.Contains(r.Networks, "host") &&
		!slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return !m.ReadOnly })
}

// awaitRoutedContainer waits until a container with routes is healthy, and no worse than its predecessor. If another container serves
// the routes, the new one is left on standby for switchTraffic. Otherwise it gets the requests at once.
func (u *moduleUpdate) awaitRoutedContainer(ctx context.Context, w DesiredResource, wait healthWait) error {
	comparison := u.newComparison(w, wait)
	current := u.routes.backends()[w.ID]
	if comparison != nil && !isServing(current) {
		current = comparison.previous // it may have another ID
	}
	takesOver := isServing(current) && current.Container != wait.container
	route := func() error { return u.routes.routeTo(ctx, w.Resource, wait.container) }
	if takesOver {
		u.standby.Store(w.ID, wait.container)
		u.overlaps.candidates.Store(wait.container, true)
		route = func() error { return nil }
	}
	asking := u.prepareAsking(w, comparison, route)
	defer asking.stop()
	wait.mustStayUp = wait.mustStayUp || takesOver
	wait.errorLimit = comparison.errorLimit()
	wait.onHealthy = func() {
		asking.start()
		if !takesOver || (wait.check != nil && hasProbe(wait.check.Health)) { // an open port proves little, so the container must also stay up
			u.ready[w.ID].fire()
		}
	}
	if err := u.awaitHealth(w, wait); err != nil {
		return err
	}
	asking.start()
	u.ready[w.ID].fire()
	if err := asking.wait(); err != nil {
		return err
	}
	return route()
}

// switchTraffic waits until all of the module's resources are ready, then routes requests to the containers on standby.
// It does not wait for the copies that are replaced later.
func (u *moduleUpdate) switchTraffic(ctx context.Context) {
	for _, w := range u.resources {
		if ready := u.ready[w.ID]; ready != nil && !u.isRolled(w.ID) {
			select {
			case <-ready.done:
			case <-u.active.Done():
			}
		}
	}
	for _, w := range u.resources {
		u.awaitAsking(w.ID)
	}
	for _, w := range u.resources {
		container, onStandby := u.endOverlap(w.ID)
		if _, failed := u.lookupFailure(w.ID); !onStandby || failed || u.active.Err() != nil {
			continue
		}
		if err := u.routes.routeTo(ctx, w.Resource, container); err != nil {
			u.failResource(w.ID, err)
		}
		u.callFaultInjectionHook(PointSwitched)
	}
}

// drainContainer returns when c gets no new requests and has finished those in progress.
func (u *moduleUpdate) drainContainer(ctx context.Context, c engine.Container) {
	id, ingress := c.Resource(), u.ingressClient()
	backend, routed := u.routes.backends()[id]
	switch {
	case !routed:
		return
	case backend.Container != c.ID, u.switchBack(ctx, c):
		u.logIngressError(id, ingress.Drain(ctx, id))
	case len(u.resources) == 0:
		u.logIngressError(id, ingress.Remove(ctx, id))
	default:
		u.logIngressError(id, ingress.Hold(ctx, id))
	}
	u.callFaultInjectionHook(PointDrained)
}

// switchBack returns c's requests to the container that it has replaced, and reports whether that still runs. That is of the last
// working version, or of the declared one if a rollback arrives during a soak.
func (u *moduleUpdate) switchBack(ctx context.Context, c engine.Container) bool {
	previous, target := u.snapshot.previous[c.Resource()], u.release.findResource(c.Resource())
	if w, _ := findResourceByID(u.resources, c.Resource()); w.Spec == previous.Labels[engine.LabelSpec] {
		target = lastGoodResource{Resource: w.Resource, Spec: w.Spec}
	}
	if !previous.Running() || previous.ID == c.ID || previous.Labels[engine.LabelSpec] != target.Spec {
		return false
	}
	return len(target.Resource.Routes) > 0 && u.routes.routeTo(ctx, target.Resource, previous.ID) == nil
}

// syncBackends repairs the module's backends at the end of its update. A backend that is missing or has lost its
// container is given the resource's current one, which the monitor admits once it is healthy.
func (u *moduleUpdate) syncBackends(ctx context.Context, containers []engine.Container) {
	defer u.monitorsDue.add(u.module)
	backends := u.routes.backends()
	hasContainer := func(id string) bool {
		return slices.ContainsFunc(containers, func(c engine.Container) bool { return c.ID == backends[id].Container })
	}
	for _, w := range u.resources {
		if len(w.Routes) == 0 || hasContainer(w.ID) {
			u.updateRoutesOfVM(ctx, w, backends[w.ID], containers)
			continue
		}
		b := newBackend(w.Resource, "")
		if i := slices.IndexFunc(containers, func(c engine.Container) bool { return c.Resource() == w.ID && !c.Previous }); i >= 0 {
			b.Container, b.Held = containers[i].ID, backends[w.ID].Held
		}
		u.logIngressError(w.ID, u.ingressClient().Switch(ctx, b))
	}
	for id := range backends {
		if w, _ := findResourceByID(u.resources, id); schema.ModuleOf(id) == u.module && len(w.Routes) == 0 && !hasContainer(id) {
			u.logIngressError(id, u.ingressClient().Remove(ctx, id))
		}
	}
}

// updateRoutesOfVM gives the declared routes to the backend of a VM that keeps its container.
func (u *moduleUpdate) updateRoutesOfVM(ctx context.Context, w DesiredResource, b control.Backend, containers []engine.Container) {
	isCurrent := func(c engine.Container) bool { return c.ID == b.Container && c.Labels[engine.LabelSpec] == w.Spec }
	if _, isVM := vm.ConfigOf(w.Resource); !isVM || !slices.ContainsFunc(containers, isCurrent) {
		return
	}
	next := newBackend(w.Resource, b.Container)
	if reflect.DeepEqual(next.Routes, b.Routes) {
		return
	}
	if next.Held = b.Held; isServing(b) {
		next.Address, next.PID = b.Address, b.PID
	}
	if err := u.ingressClient().Switch(ctx, next); err != nil {
		u.failResource(w.ID, err)
	}
}
