package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// lockMachine waits until no other reconcile pass or command is changing the machine. The caller must call
// unlock.
func (h *Host) lockMachine(ctx context.Context) (unlock func(), err error) {
	select {
	case h.machineLock <- struct{}{}:
		return func() { <-h.machineLock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// handleRestart restarts the requested resources in dependency order. Each must pass its health check before
// the next is restarted. A restart never updates a resource, even if a newer definition is waiting to be
// applied.
func (h *Host) handleRestart(ctx context.Context, order command.Order) (any, error) {
	var in command.RestartIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	unlock, err := h.lockMachine(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	d := h.currentDeclaration()
	if d == nil {
		return nil, command.Refuse(command.NotRunning, "node %s has not received a declaration yet", h.cfg.Node)
	}
	p, err := h.planReconcilePass(ctx, *d)
	if err != nil {
		return nil, err
	}
	out := command.RestartOut{Resources: []command.Restarted{}}
	var failed error
	for _, w := range sortResourcesByDependency(p.wanted) {
		if !slices.Contains(in.Resources, w.ID) {
			continue
		}
		result := command.Restarted{Resource: w.ID, State: command.Untouched}
		if failed == nil && !w.RunOnce {
			h.resumeModule(schema.ModuleOf(w.ID))
			began := time.Now()
			result.State = command.Running
			if p.paths.healthCheckFor(w, p.snapshot.containers[w.ID]) != nil {
				result.State = command.Healthy
			}
			if err := p.restartResource(ctx, w); err != nil {
				result.State, result.Message = command.StateFailed, err.Error()
				failed = fmt.Errorf("%s: %w", w.ID, err)
			}
			result.Millis = time.Since(began).Milliseconds()
		}
		out.Resources = append(out.Resources, result)
	}
	h.notifyMachineChanged()
	if len(out.Resources) == 0 {
		return nil, command.Refuse(command.NotRunning, "the declaration for node %s no longer contains the resources %v", h.cfg.Node, in.Resources)
	}
	return out, failed
}

func (p *reconcilePass) restartResource(ctx context.Context, w DesiredResource) error {
	if p.gate.holds(schema.ModuleOf(w.ID)) {
		return command.Refuse(command.NotRunning, "%s", p.describeClosedGate())
	}
	if w.Type == schema.TypeService {
		return p.restartService(ctx, w)
	}
	c, exists := p.snapshot.containers[w.ID]
	if !exists {
		return nothingToRestartError(w)
	}
	if released := p.releases.findResource(w.ID); released.Spec == c.Labels[engine.LabelSpec] {
		w.Routes = released.Resource.Routes // the declared routes may belong to an update that is not applied yet
	}
	if err := p.restartContainer(ctx, c); err != nil {
		return err
	}
	wait := p.newHealthWait(w, c)
	wait.onHealthy = func() { p.logIngressError(w.ID, p.routeTo(ctx, w.Resource, c.ID)) }
	if err := p.prober.waitHealthy(ctx, wait); err != nil {
		return withLogTail(err, p.secrets.redactSecrets(w.ID, p.engine.Tail(ctx, c.ID, tailLines)))
	}
	return p.routeTo(ctx, w.Resource, c.ID)
}

func (p *reconcilePass) restartService(ctx context.Context, w DesiredResource) error {
	before, exists := p.snapshot.services[w.ID]
	if !exists {
		return nothingToRestartError(w)
	}
	w.Spec, w.Trigger = before.Spec, before.Trigger
	if err := p.startService(w, before.Program); err != nil {
		return err
	}
	if err := p.prober.waitHealthy(ctx, p.newHealthWait(w, engine.Container{})); err != nil {
		return withLogTail(err, p.secrets.redactSecrets(w.ID, p.supervisor.Tail(w.ID)))
	}
	return p.supervisor.Proved(w.ID)
}

func nothingToRestartError(w DesiredResource) error {
	return command.Refuse(command.NotRunning, "there is no %s to restart; run mesh node show to see why", w.Type)
}
