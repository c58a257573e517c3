package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// restarter restarts resources on request.
type restarter struct {
	*environment
	gate       *dataGate
	node       *nodeState
	notifier   *notifier
	observer   *observer
	planner    *modulePlanner
	prober     *prober
	protection *protection
	releases   *lastGoodStore
	routes     *backendRouter
	runners    *runner.Set
	secrets    *redactor
	supervisor *services.Supervisor
}

// handleRestart restarts the requested resources in dependency order. Each must pass its health check before
// the next is restarted. A restart never updates a resource, even if a newer definition is waiting to be
// applied.
func (rs *restarter) handleRestart(ctx context.Context, order command.Order) (any, error) {
	var in command.RestartIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	d := rs.node.currentDeclaration()
	if d == nil {
		return nil, command.Refuse(command.NotRunning, "node %s has not received a declaration yet", rs.cfg.Node)
	}
	modules := map[string]bool{}
	for _, id := range in.Resources {
		modules[schema.ModuleOf(id)] = true
	}
	job := &restartJob{restarter: rs, resources: in.Resources, out: command.RestartOut{Resources: []command.Restarted{}}}
	for _, module := range inDeclaredOrder(*d, modules) {
		if err := job.restartModule(ctx, module); err != nil {
			return nil, err
		}
	}
	if len(job.out.Resources) == 0 {
		return nil, command.Refuse(command.NotRunning, "the declaration for node %s no longer contains the resources %v", rs.cfg.Node, in.Resources)
	}
	return job.out, job.failed
}

// restartJob is one restart command.
type restartJob struct {
	*restarter
	resources []string
	out       command.RestartOut
	failed    error // the first failure, after which nothing more is restarted
}

func (j *restartJob) restartModule(ctx context.Context, module string) error {
	unlock, err := j.runners.Lock(ctx, module)
	if err != nil {
		return err
	}
	defer j.notifier.notifyModuleChanged(module)
	defer unlock()
	p, err := j.planner.planModule(ctx, *j.node.currentDeclaration(), module, j.node.rolledBackModules(), nil)
	if err != nil {
		return err
	}
	for _, w := range sortResourcesByDependency(p.resources) {
		if !slices.Contains(j.resources, w.ID) {
			continue
		}
		result := command.Restarted{Resource: w.ID, State: command.Untouched}
		if j.failed == nil && !w.RunOnce {
			j.protection.resumeModule(module)
			began := time.Now()
			result.State = command.Running
			if p.paths.healthCheckFor(w, p.snapshot.containers[w.ID]) != nil {
				result.State = command.Healthy
			}
			if err := j.restartResource(ctx, p, w); err != nil {
				result.State, result.Message = command.StateFailed, err.Error()
				result.Output = j.secrets.redactSecrets(w.ID, outputOf(err))
				j.failed = fmt.Errorf("%s: %w", w.ID, err)
			}
			result.Millis = time.Since(began).Milliseconds()
		}
		j.out.Resources = append(j.out.Resources, result)
	}
	return nil
}

func (rs *restarter) restartResource(ctx context.Context, p *modulePlan, w DesiredResource) error {
	if rs.gate.holds(schema.ModuleOf(w.ID)) {
		return command.Refuse(command.NotRunning, "%s", rs.gate.describeClosedGate())
	}
	if w.Type == schema.TypeService {
		return rs.restartService(ctx, p, w)
	}
	c, exists := p.snapshot.containers[w.ID]
	if !exists {
		return nothingToRestartError(w)
	}
	if released := rs.releases.findResource(w.ID); released.Spec == c.Labels[engine.LabelSpec] {
		w.Routes = released.Resource.Routes // the declared routes may belong to an update that is not applied yet
	}
	if err := rs.routes.restartContainer(ctx, c); err != nil {
		return err
	}
	wait := rs.observer.newHealthWait(p, w, c)
	wait.onHealthy = func() { rs.logIngressError(w.ID, rs.routes.routeTo(ctx, w.Resource, c.ID)) }
	if err := rs.prober.waitHealthy(ctx, wait); err != nil {
		return withLogTail(err, rs.secrets.redactSecrets(w.ID, rs.engine.Tail(ctx, c.ID, tailLines)))
	}
	return rs.routes.routeTo(ctx, w.Resource, c.ID)
}

func (rs *restarter) restartService(ctx context.Context, p *modulePlan, w DesiredResource) error {
	before, exists := p.snapshot.services[w.ID]
	if !exists {
		return nothingToRestartError(w)
	}
	w.Spec, w.Trigger = before.Spec, before.Trigger
	if err := startService(rs.supervisor, w, before.Program); err != nil {
		return err
	}
	if err := rs.prober.waitHealthy(ctx, rs.observer.newHealthWait(p, w, engine.Container{})); err != nil {
		return withLogTail(err, rs.secrets.redactSecrets(w.ID, rs.supervisor.Tail(w.ID)))
	}
	return rs.supervisor.Proved(w.ID)
}

func nothingToRestartError(w DesiredResource) error {
	return command.Refuse(command.NotRunning, "there is no %s to restart; run mesh node show to see why", w.Type)
}
