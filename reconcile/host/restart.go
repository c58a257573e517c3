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

// handleRestart restarts the requested resources in dependency order. Each must pass its health check before
// the next is restarted. A restart never updates a resource, even if a newer definition is waiting to be
// applied.
func (h *Host) handleRestart(ctx context.Context, order command.Order) (any, error) {
	var in command.RestartIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	d := h.node.currentDeclaration()
	if d == nil {
		return nil, command.Refuse(command.NotRunning, "node %s has not received a declaration yet", h.cfg.Node)
	}
	modules := map[string]bool{}
	for _, id := range in.Resources {
		modules[schema.ModuleOf(id)] = true
	}
	job := &restartJob{host: h, resources: in.Resources, out: command.RestartOut{Resources: []command.Restarted{}}}
	for _, module := range inDeclaredOrder(*d, modules) {
		if err := job.restartModule(ctx, module); err != nil {
			return nil, err
		}
	}
	if len(job.out.Resources) == 0 {
		return nil, command.Refuse(command.NotRunning, "the declaration for node %s no longer contains the resources %v", h.cfg.Node, in.Resources)
	}
	return job.out, job.failed
}

// restartJob is one restart command.
type restartJob struct {
	host      *Host
	resources []string
	out       command.RestartOut
	failed    error // the first failure, after which nothing more is restarted
}

func (j *restartJob) restartModule(ctx context.Context, module string) error {
	h := j.host
	unlock, err := h.runners.Lock(ctx, module)
	if err != nil {
		return err
	}
	defer h.notifyModuleChanged(module)
	defer unlock()
	u, err := h.planModule(ctx, *h.node.currentDeclaration(), module, h.node.rolledBackModules(), nil)
	if err != nil {
		return err
	}
	for _, w := range sortResourcesByDependency(u.resources) {
		if !slices.Contains(j.resources, w.ID) {
			continue
		}
		result := command.Restarted{Resource: w.ID, State: command.Untouched}
		if j.failed == nil && !w.RunOnce {
			h.protection.resumeModule(module)
			began := time.Now()
			result.State = command.Running
			if u.paths.healthCheckFor(w, u.snapshot.containers[w.ID]) != nil {
				result.State = command.Healthy
			}
			if err := u.restartResource(ctx, w); err != nil {
				result.State, result.Message = command.StateFailed, err.Error()
				j.failed = fmt.Errorf("%s: %w", w.ID, err)
			}
			result.Millis = time.Since(began).Milliseconds()
		}
		j.out.Resources = append(j.out.Resources, result)
	}
	return nil
}

func (u *moduleUpdate) restartResource(ctx context.Context, w DesiredResource) error {
	if u.host.gate.holds(schema.ModuleOf(w.ID)) {
		return command.Refuse(command.NotRunning, "%s", u.host.gate.describeClosedGate())
	}
	if w.Type == schema.TypeService {
		return u.restartService(ctx, w)
	}
	c, exists := u.snapshot.containers[w.ID]
	if !exists {
		return nothingToRestartError(w)
	}
	if released := u.host.releases.findResource(w.ID); released.Spec == c.Labels[engine.LabelSpec] {
		w.Routes = released.Resource.Routes // the declared routes may belong to an update that is not applied yet
	}
	if err := u.host.routes.restartContainer(ctx, c); err != nil {
		return err
	}
	wait := u.newHealthWait(w, c)
	wait.onHealthy = func() { u.host.logIngressError(w.ID, u.host.routes.routeTo(ctx, w.Resource, c.ID)) }
	if err := u.host.prober.waitHealthy(ctx, wait); err != nil {
		return withLogTail(err, u.host.secrets.redactSecrets(w.ID, u.host.engine.Tail(ctx, c.ID, tailLines)))
	}
	return u.host.routes.routeTo(ctx, w.Resource, c.ID)
}

func (u *moduleUpdate) restartService(ctx context.Context, w DesiredResource) error {
	before, exists := u.snapshot.services[w.ID]
	if !exists {
		return nothingToRestartError(w)
	}
	w.Spec, w.Trigger = before.Spec, before.Trigger
	if err := u.host.startService(w, before.Program); err != nil {
		return err
	}
	if err := u.host.prober.waitHealthy(ctx, u.newHealthWait(w, engine.Container{})); err != nil {
		return withLogTail(err, u.host.secrets.redactSecrets(w.ID, u.host.supervisor.Tail(w.ID)))
	}
	return u.host.supervisor.Proved(w.ID)
}

func nothingToRestartError(w DesiredResource) error {
	return command.Refuse(command.NotRunning, "there is no %s to restart; run mesh node show to see why", w.Type)
}
