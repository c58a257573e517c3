package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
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
	container := p.snapshot.containers[w.ID].ID
	inspect := func() (runState, error) { return p.inspectContainerState(ctx, container) }
	switch w.Type {
	case schema.TypeContainer:
		if container == "" {
			return nothingToRestartError(w)
		}
		if err := p.engine.Restart(ctx, container); err != nil {
			return err
		}
	case schema.TypeService:
		before, runs := p.snapshot.services[w.ID]
		if !runs {
			return nothingToRestartError(w)
		}
		if err := p.supervisor.Start(w.ID, before.Spec, before.Trigger, before.Program, before.Fallback); err != nil {
			return err
		}
		inspect = func() (runState, error) { return p.inspectServiceState(w.ID) }
	}
	err := p.prober.waitHealthy(ctx, p.paths.healthCheckFor(w, p.snapshot.containers[w.ID]), startupTiming{since: time.Now()}, container, inspect, func() {})
	switch {
	case err == nil:
		return nil
	case container != "":
		return withLogTail(err, p.secrets.redactSecrets(w.ID, p.engine.Tail(ctx, container, tailLines)))
	}
	return withLogTail(err, p.secrets.redactSecrets(w.ID, p.supervisor.Tail(w.ID)))
}

func nothingToRestartError(w DesiredResource) error {
	return command.Refuse(command.NotRunning, "there is no %s to restart; run mesh node show to see why", w.Type)
}
