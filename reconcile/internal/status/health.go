package status

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
)

// assessment decides a module's health.
type assessment struct {
	*api.ModuleSummary
	source api.ModuleStatus
	// deployments holds the module's state on its nodes, except on lost nodes whose replicas were replaced.
	deployments []deployment
}

type deployment struct {
	node         string
	reconfigured bool
	*api.NodeModule
}

// assess sets the fields of summary that interpret the others. nodes are those that have the module.
func assess(summary *api.ModuleSummary, source api.ModuleStatus, nodes []*delivery.ObservedNode) {
	a := assessment{ModuleSummary: summary, source: source}
	lost := map[string]bool{}
	for _, replica := range summary.Replicas.Nodes {
		lost[replica.Node] = replica.State == api.ReplicaUnreachable && !isAssigned(source, replica.Node)
	}
	for _, node := range nodes {
		if !lost[node.Name] {
			a.deployments = append(a.deployments, deployment{node.Name, slices.Contains(node.Reconfigured, source.Module), node.On(source.Module)})
		}
	}
	a.Current = len(a.deployments) > 0 && !slices.ContainsFunc(a.deployments, func(d deployment) bool {
		return d.Running != source.Digest || d.Declared != source.Digest || d.Outcome != "" || d.reconfigured
	})
	// The first check that applies sets the health. Work in progress may be the fix for an earlier failure.
	for _, check := range []func() bool{a.releasing, a.replicasFail, a.building, a.sourceFails, a.deployFails, a.starting, a.idle, a.behind} {
		if check() {
			return
		}
	}
	a.set(api.HealthLive, "live", "")
}

func (a assessment) set(health, summary, next string) bool {
	a.Health, a.Summary, a.Next = health, summary, next
	return true
}

func (a assessment) problem(stage, message, cause, next string) bool {
	a.Problem = &api.Problem{Stage: stage, Message: message, Cause: cause}
	return a.set(api.HealthProblem, message, next)
}

func (a assessment) releasing() bool {
	if a.Release == nil || a.Release.Done() {
		return false
	}
	return a.set(api.HealthProgressing, fmt.Sprintf("release %d is %s", a.Release.ID, describeReleaseState(a.Release.State)), "mesh status "+a.Module)
}

func describeReleaseState(state string) string {
	return cmp.Or(map[string]string{api.ReleaseRollingBack: "rolling back", api.ReleaseRolledBack: "was rolled back"}[state], state)
}

func (a assessment) building() bool {
	return a.Build != nil && a.Build.Ended.IsZero() &&
		a.set(api.HealthProgressing, "the build is "+a.Build.State, "mesh builds logs -f "+api.Short(a.Build.ID))
}

func (a assessment) replicasFail() bool {
	if a.Replicas.Stopped {
		return false
	}
	ready := fmt.Sprintf("%d of %d replicas ready: ", a.Replicas.Ready, a.Replicas.Wanted)
	for _, replica := range a.Replicas.Nodes {
		switch {
		case replica.State == api.ReplicaFailing:
			return a.problem(api.StageReplicas, ready+"failing on "+replica.Node, replica.Message, "mesh logs "+a.Module)
		case replica.State == api.ReplicaUnplaced:
			return a.problem(api.StageReplicas, ready+"a replica has no node", replica.Message, "mesh place "+a.Module+" --explain")
		case replica.State == api.ReplicaUnreachable && isAssigned(a.source, replica.Node):
			return a.problem(api.StageReplicas, ready+replica.Node+" is unreachable", replica.Message, "mesh node show "+replica.Node)
		}
	}
	return false
}

func (a assessment) sourceFails() bool {
	switch state := a.source.State; {
	case state == catalogue.StateInvalid:
		return a.problem(api.StageCommit, "module.json is invalid", a.source.Error, "mesh why "+a.Module)
	case state == catalogue.StateConflict:
		return a.problem(api.StageCommit, "another module has the same name", a.source.Error, "mesh why "+a.Module)
	case state == catalogue.StateRemoved && len(a.source.Nodes) > 0:
		return a.problem(api.StageCommit, "its source was removed, but it is still assigned", a.source.Error, "mesh why "+a.Module)
	case state == catalogue.StateFailed && a.Build != nil && a.Build.Error != nil:
		return a.problem(api.StageBuild, "the build failed", a.Build.Error.Message, "mesh builds show "+api.Short(a.Build.ID))
	case state == catalogue.StateFailed: // a later build was cancelled
		return a.problem(api.StageBuild, "the build failed", "", "mesh why "+a.Module)
	}
	return false
}

func (a assessment) deployFails() bool {
	// A failed release stops mattering once there is a newer build, or nothing is left to deploy.
	if r := a.Release; r != nil && r.State != api.ReleaseSucceeded && !a.source.Published.After(r.Finished) && len(a.deployments) > 0 && !a.resolved(r) {
		return a.problem(api.StageRelease, fmt.Sprintf("release %d %s", r.ID, describeReleaseState(r.State)), r.Message, a.nextAfterFailure(r))
	}
	for _, d := range a.deployments {
		if api.ApplyFailed(d.Outcome) {
			return a.problem(api.StageRelease, "the last push failed on "+d.node, d.Cause, "mesh why "+a.Module+" "+d.node)
		}
		if len(d.Blocked) > 0 && a.Manifest != "" {
			return a.problem(api.StageRelease, "held back from "+d.node, api.Messages(d.Blocked), cmp.Or(d.Blocked[0].Remedy, "mesh why "+a.Module))
		}
	}
	return false
}

// nextAfterFailure returns the command to run after a failed release. A newer commit may be the fix; otherwise the
// output of the step that failed has more detail than the release's message.
func (a assessment) nextAfterFailure(r *api.Release) string {
	if !a.Built && a.source.Commit != a.source.BuiltFrom && a.source.Suspended == "" {
		return "mesh deploy " + a.Module
	}
	for _, step := range r.Steps {
		switch {
		case step.State != api.StepFailed:
		case step.Kind == api.StepJob && step.Run != "":
			return "mesh job logs " + step.Job
		case step.Kind == api.StepReplica && step.Module == a.Module && !a.Replicas.Stopped:
			return "mesh logs " + a.Module + " --previous"
		}
	}
	return "mesh history " + a.Module
}

// resolved reports whether the change of a failed release has been pushed or withdrawn since.
func (a assessment) resolved(r *api.Release) bool {
	if r.Manifest != r.Previous {
		return a.Current
	}
	// Current ignores secrets and whether the module is stopped. A secret that failed holds the module back.
	return a.Current && r.Kind != api.ReleaseScale && !slices.ContainsFunc(a.deployments, func(d deployment) bool { return len(d.Blocked) > 0 })
}

func (a assessment) starting() bool {
	for _, replica := range a.Replicas.Nodes {
		if replica.State == api.ReplicaStarting {
			return a.set(api.HealthProgressing, "starting on "+replica.Node, "mesh status "+a.Module)
		}
	}
	for _, d := range a.deployments {
		if d.Outcome == api.NodePushed {
			return a.set(api.HealthProgressing, "pushed to "+d.node+", not applied yet", "mesh status "+a.Module)
		}
	}
	return false
}

func (a assessment) idle() bool {
	switch {
	case a.Replicas.Stopped:
		return a.set(api.HealthIdle, "stopped", "mesh start "+a.Module)
	case a.Replicas.Wanted > 0 || len(a.deployments) > 0:
		return false
	case a.source.State == catalogue.StateRemoved:
		return a.set(api.HealthIdle, "its source was removed", "")
	}
	return a.set(api.HealthIdle, "not deployed", "mesh deploy "+a.Module)
}

func (a assessment) behind() bool {
	deploy := "mesh deploy " + a.Module
	if !a.Built {
		switch {
		case a.source.Suspended != "":
			return a.set(api.HealthBehind, "builds are suspended", "mesh why "+a.Module)
		case a.Manifest == "" || a.source.Commit != a.source.BuiltFrom:
			return a.set(api.HealthBehind, "the newest commit is not built", deploy)
		}
		return a.set(api.HealthBehind, a.source.Reasons[0].Message, deploy)
	}
	for _, d := range a.deployments {
		if d.Pin != nil && d.Pin.At != a.Manifest && d.Running == d.Pin.At {
			return a.set(api.HealthBehind, d.Pin.String(), "mesh why "+a.Module)
		}
		if d.reconfigured && d.Running == d.Declared {
			return a.set(api.HealthBehind, "its settings have changed, but are not deployed", deploy)
		}
		if d.Declared == "" {
			return a.set(api.HealthBehind, "not removed from "+d.node+" yet", deploy)
		}
	}
	return !a.Current && a.set(api.HealthBehind, "built, not deployed", deploy)
}
