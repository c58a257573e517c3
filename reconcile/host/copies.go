package host

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// interruptsCopy reports whether a step replaces or restarts a copy other than the first. A rollback restores all copies at once.
func (p *modulePlan) interruptsCopy(step Step) bool {
	w, _ := findResourceByID(p.resources, step.ID)
	return copies.First(w.Resource) != w.ID && !p.restoring && (step.Action == Replace || step.Action == Restart)
}

// isRolled reports whether rollCopies applies a resource's step. A copy that another resource waits for cannot be left until then.
func (p *modulePlan) isRolled(id string) bool {
	return slices.ContainsFunc(p.steps, func(step Step) bool { return step.ID == id && p.interruptsCopy(step) }) &&
		!slices.ContainsFunc(p.nodeResources, func(r schema.Resource) bool { return r.Type != schema.TypeJob && containsResourceID(r.After, r.ID, id) })
}

// awaitEarlierCopies keeps the copies that are not rolled from being interrupted together.
func (u *moduleUpdate) awaitEarlierCopies(step Step, w DesiredResource) {
	if !u.interruptsCopy(step) {
		return
	}
	for _, earlier := range u.steps[:slices.Index(u.steps, step)] {
		other, _ := findResourceByID(u.resources, earlier.ID)
		if copies.First(other.Resource) == copies.First(w.Resource) && earlier.Action != Remove && !u.isRolled(earlier.ID) {
			u.awaitResourceReady(earlier.ID)
		}
	}
}

// rollCopies replaces the further copies one at a time, after the rest of the module has passed its health checks.
func (u *moduleUpdate) rollCopies(ctx context.Context) {
	for _, step := range u.steps {
		if u.active.Err() != nil || !u.isRolled(step.ID) {
			continue
		}
		w, _ := findResourceByID(u.resources, step.ID)
		if err := u.suspendReplacedCopies(ctx, copies.First(w.Resource)); err != nil {
			u.failResource(w.ID, err)
		}
		u.applyStepAfterDependencies(ctx, step)
		u.awaitResourceReady(w.ID)
		u.switchTraffic(ctx)
		u.healthChecks.Wait()
	}
}

// suspendReplacedCopies stops the old copies whose successors serve, so that an update needs the memory and the database connections
// of only one more.
func (u *moduleUpdate) suspendReplacedCopies(ctx context.Context, first string) error {
	containers, err := u.listContainers(ctx)
	if err != nil {
		return err
	}
	backends := u.routes.backends()
	for _, c := range containers {
		if b := backends[c.Resource()]; c.Previous && c.Running() && b.Group() == first && b.Container != c.ID && isServing(b) {
			if err := u.suspend(ctx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkCopies refuses a container with added copies for the reasons that the controller cannot see.
func (t *fileHandover) checkCopies(ctx context.Context) error {
	first := copies.Original(t.w.ID)
	i := slices.IndexFunc(t.plan.resources, func(w DesiredResource) bool { return w.ID != first && copies.Original(w.ID) == first })
	isOnlyChance := t.w.ID == first && t.old.ID == "" // refusing it would leave nothing running
	if i < 0 || isOnlyChance || t.plan.release.hasIdenticalResource(t.w) {
		return nil
	}
	if carried := t.carriedByAnyCopy(first); len(carried) > 0 {
		return fmt.Errorf("copies cannot share the kept path %s, which is a single file or has files of the image; "+
			"store the data in a directory of its own, or stay at mesh scale %s %s=1", carried[0].Path, t.plan.module, path.Base(first))
	}
	for _, m := range slices.Concat(t.declared, t.w.Mounts) {
		if !m.ReadOnly && t.plan.resources[i].Labels[copies.LabelShares] == "" { // as in a push, or with an older builder
			message, remedy := copies.DescribeSharing(first, t.plan.countCopies(first), m.Target)
			return errors.New(message + "; " + remedy)
		}
	}
	if t.w.ID == first || len(t.w.Routes) == 0 {
		return nil
	}
	ingresses, err := t.ingressClient().Broadcast(ctx, control.Request{Op: control.OpStatus})
	t.logIngressError(t.w.ID, err)
	if len(ingresses) > 0 && !slices.ContainsFunc(ingresses, func(r control.Response) bool { return r.Balances }) {
		return errors.New("the node's ingress is too old to balance requests between copies; upgrade it with mesh deploy ingress")
	}
	return nil
}

// carriedByAnyCopy returns the kept paths that are copied into a container instead of being mounted.
func (t *fileHandover) carriedByAnyCopy(first string) []layer.Volume {
	w, _ := findResourceByID(t.plan.resources, first)
	if running := t.plan.snapshot.containers[first]; t.w.ID != first && running.Labels[engine.LabelSpec] == w.Spec {
		return slices.Concat(t.carried, layer.Carried(running))
	}
	return t.carried
}

func (p *modulePlan) countCopies(first string) int {
	var resources []schema.Resource
	for _, w := range p.resources {
		resources = append(resources, w.Resource)
	}
	return copies.Count(resources)[path.Base(first)]
}
