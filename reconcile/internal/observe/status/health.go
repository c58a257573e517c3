package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/schema"
)

// assessment decides a module's health.
type assessment struct {
	*api.ModuleSummary
	source    api.ModuleStatus
	schedules []jobs.Schedule
	removal   moduledata.Hold // zero unless the module is being removed
	lacksData bool
	// deployments holds the module's state on its nodes, except on lost nodes whose replicas were replaced.
	deployments []deployment
}

type deployment struct {
	node         *delivery.ObservedNode
	reconfigured bool
	*api.NodeModule
}

func (d deployment) keepsNewerVersion() bool {
	return slices.ContainsFunc(d.Blocked, func(b api.Blocked) bool { return b.Reason == delivery.NewerThanBackup })
}

// assess sets the fields of summary that interpret the others. nodes are those that have the module.
func assess(
	summary *api.ModuleSummary, source api.ModuleStatus, nodes []*delivery.ObservedNode,
	schedules []jobs.Schedule, removal moduledata.Hold, lacksData bool,
) {
	a := assessment{ModuleSummary: summary, source: source, schedules: schedules, removal: removal, lacksData: lacksData}
	lost := map[string]bool{}
	for _, replica := range summary.Replicas.Nodes {
		lost[replica.Node] = a.wasReplaced(replica)
	}
	for _, node := range nodes {
		if !lost[node.Name] {
			a.deployments = append(a.deployments, deployment{node, slices.Contains(node.Reconfigured, source.Module), node.On(source.Module)})
		}
	}
	a.Current = len(a.deployments) > 0 && !slices.ContainsFunc(a.deployments, func(d deployment) bool {
		return d.Running != source.Digest || d.Declared != source.Digest || d.Outcome != "" || d.reconfigured
	})
	a.Behind = slices.ContainsFunc(a.deployments, func(d deployment) bool { return d.Declared != d.Told || d.reconfigured })
	a.RolledBack = slices.ContainsFunc(a.deployments, func(d deployment) bool { return d.Pin != nil && d.Pin.RolledBack != "" })
	// The first check that applies sets the health. Work in progress may be the fix for an earlier failure.
	for _, check := range []func() bool{
		a.removing, a.releasing, a.replicasFail, a.building, a.sourceFails, a.deployFails, a.jobFails, a.sandboxFails,
		a.ahead, a.starting, a.idle, a.behind, a.warmingUp,
	} {
		if check() {
			return
		}
	}
	if source.PromotedFrom != "" {
		a.set(api.HealthLive, api.ModuleOK, "promoted from "+source.PromotedFrom, "mesh why "+a.Module)
		return
	}
	a.set(api.HealthLive, api.ModuleOK, "live", "")
}

// verdict returns the fields of a summary that assess has set.
func verdict(m api.ModuleSummary) api.ModuleHealth {
	return api.ModuleHealth{Module: m.Module, Health: m.Health, State: m.State, Summary: m.Summary, Next: m.Next, Problem: m.Problem, Behind: m.Behind}
}

// isDown reports whether an assessed module should serve and does not. One that is only assigned, or whose release is
// still starting it, need not serve yet.
func isDown(m api.ModuleSummary) bool {
	if m.Replicas.Ready > 0 || m.Replicas.Wanted == 0 {
		return false
	}
	wasDeployed := m.Deployed != nil || m.Release != nil
	return replicaFailure(m) != "" || (wasDeployed && !isReleasing(m))
}

func isReleasing(m api.ModuleSummary) bool { return m.Release != nil && !m.Release.Done() }

func (a assessment) wasReplaced(replica api.Replica) bool {
	return replica.State == api.ReplicaUnreachable && !isAssigned(a.source, replica.Node)
}

func (a assessment) set(health, state, summary, next string) bool {
	a.Health, a.State, a.Summary, a.Next = health, state, summary, next
	return true
}

func (a assessment) problem(state string, p api.Problem, next string) bool {
	p.Fault.Reason = cmp.Or(p.Fault.Reason, schema.FaultOther)
	if p.Fault.Reason == schema.FaultDiskFull && p.Node != "" {
		next = "free disk space on " + p.Node + ", then mesh deploy " + a.Module + " --retry"
	}
	a.Problem = &p
	return a.set(api.HealthProblem, state, p.Message, next)
}

// sourceState returns the state of the module's source, or otherwise if that is ok.
func (a assessment) sourceState(otherwise string) string {
	if a.source.State == catalogue.StateOK {
		return otherwise
	}
	return a.source.State
}

func (a assessment) removing() bool {
	switch a.removal.Kind {
	case moduledata.Removal:
		return a.set(api.HealthProgressing, api.ModulePending, "it is being removed"+a.describeWait(), "mesh status "+a.Module)
	case moduledata.UnfinishedRemoval:
		p := api.Problem{Stage: api.StageRelease, Message: "its removal did not finish", Cause: a.removal.Remedy()}
		return a.problem(api.ModuleBlocked, p, "mesh rm "+a.Module+" --delete-data")
	}
	return false
}

// releasing leaves a failure of the replicas visible, because the release may not fix it.
func (a assessment) releasing() bool {
	if !isReleasing(*a.ModuleSummary) {
		return false
	}
	state, next := api.ModulePending, "mesh status "+a.Module
	if a.replicasFail() {
		state, next = a.State, a.Next
	}
	summary := a.Release.Name() + " is " + describeReleaseState(a.Release.DescribeState())
	if a.Release.State == api.ReleaseQueued && a.Release.Message != "" {
		summary += ", " + a.Release.Message
	}
	return a.set(api.HealthProgressing, state, summary+a.describeWait(), next)
}

// describeWait returns a suffix for a summary, with what the first host that waits is waiting for.
func (a assessment) describeWait() string {
	for _, d := range a.deployments {
		isUnreachable := func(r api.Replica) bool { return r.Node == d.node.Name && r.State == api.ReplicaUnreachable }
		if wait := waitOn(d.node, a.Module); wait != "" && !slices.ContainsFunc(a.Replicas.Nodes, isUnreachable) {
			return "; " + d.node.Name + " waits for " + wait
		}
	}
	return ""
}

func describeReleaseState(state string) string {
	words := map[string]string{api.ReleaseRunning: "in progress", api.ReleaseRollingBack: "rolling back", api.ReleaseRolledBack: "was rolled back"}
	return cmp.Or(words[state], state)
}

func (a assessment) building() bool {
	return a.Build != nil && a.Build.Ended.IsZero() &&
		a.set(api.HealthProgressing, a.sourceState(api.ModulePending), "the build is "+a.Build.DescribeState(), "mesh builds logs -f "+api.Short(a.Build.ID))
}

// replicaStatesByUrgency lists the states in which a replica can have a fault.
var replicaStatesByUrgency = []string{api.ReplicaFailing, api.ReplicaUnreachable, api.ReplicaReady, api.ReplicaUnplaced}

func (a assessment) replicasFail() bool {
	if a.Replicas.Stopped {
		return false
	}
	for _, state := range replicaStatesByUrgency {
		for _, replica := range a.Replicas.Nodes {
			if replica.State == state && replica.Fault.Reason != "" && !a.wasReplaced(replica) {
				return a.replicaFails(replica)
			}
		}
	}
	for _, d := range a.deployments {
		if name := d.node.Name; d.node.State == api.NodeCloned {
			p := api.Problem{Stage: api.StageReplicas, Node: name, Message: "several machines report as " + name}
			return a.problem(api.ModuleUnknown, p, "mesh node show "+name)
		}
	}
	return false
}

func (a assessment) replicaFails(replica api.Replica) bool {
	problem := func(state, message, next string) bool {
		message = fmt.Sprintf("%d of %d replicas ready: %s", a.Replicas.Ready, a.Replicas.Wanted, message)
		return a.problem(state, api.Problem{Stage: api.StageReplicas, Message: message, Cause: replica.Message, Node: replica.Node, Fault: replica.Fault}, next)
	}
	switch replica.State {
	case api.ReplicaUnplaced:
		return problem(api.ModuleDegraded, "a replica has no node", "mesh place "+a.Module+" --explain")
	case api.ReplicaUnreachable:
		return problem(api.ModuleUnknown, replica.Node+" is unreachable", "mesh node show "+replica.Node)
	}
	state, next := api.ModuleFailing, "mesh logs "+a.Module
	for _, d := range a.deployments {
		if d.node.Name != replica.Node || !api.ApplyFailed(d.Outcome) {
			continue
		}
		if d.State != api.NodeModuleFailing {
			state = d.Outcome
		}
		if reason := replica.Fault.Reason; reason == schema.FaultOther || reason == schema.FaultDownloadFailed { // there may be no log
			next = "mesh why " + a.Module + " " + replica.Node
		}
	}
	if replica.Fault.Reason == schema.FaultServerErrors && canRollBack(a.Release) {
		next += "; if its last release, " + a.Release.Name() + ", is the cause: mesh rollback " + a.Module
	}
	return problem(state, "failing on "+replica.Node, next)
}

func canRollBack(r *api.Release) bool {
	return r != nil && r.State == api.ReleaseSucceeded && r.Kind == api.ReleaseDeploy && r.Previous != ""
}

func (a assessment) sourceFails() bool {
	state, why := a.source.State, "mesh why "+a.Module
	problem := func(stage, message, cause, next string) bool {
		return a.problem(state, api.Problem{Stage: stage, Message: message, Cause: cause}, next)
	}
	switch {
	case state == catalogue.StateInvalid:
		return problem(api.StageCommit, "module.json is invalid", a.source.Error, why)
	case state == catalogue.StateRemoved && len(a.source.Nodes) > 0:
		return problem(api.StageCommit, "its source was removed, but it is still assigned", a.source.Error, why)
	case state == catalogue.StateFailed && a.Build != nil && a.Build.Error != nil:
		return problem(api.StageBuild, "the build failed", a.Build.Error.Message, "mesh builds show "+api.Short(a.Build.ID))
	case state == catalogue.StateFailed: // a later build was cancelled
		return problem(api.StageBuild, "the build failed", "", why)
	case state == catalogue.StateConflict, state != catalogue.StateRemoved && a.source.Error != "":
		state = catalogue.StateConflict
		return problem(api.StageCommit, "another module has the same name", a.source.Error, why)
	}
	return false
}

func (a assessment) deployFails() bool {
	// A failed release stops mattering once there is a newer build, or nothing is left to deploy.
	if r := a.Release; r != nil && r.State != api.ReleaseSucceeded && !a.nodesKnowBetter(r) && !a.source.Published.After(r.Finished) && len(a.deployments) > 0 && !a.resolved(r) {
		p := api.Problem{Stage: api.StageRelease, Message: r.Name() + " " + describeReleaseState(r.State), Cause: r.Message}
		if len(r.Steps) > 0 { // the first failure
			if p.Node = r.Steps[0].Node; r.Steps[0].Kind == api.StepJob {
				p.Fault.Reason = schema.FaultJobFailed
			} else if p.Fault = r.Steps[0].Fault; r.Steps[0].Module != a.Module {
				p.Fault.Output = "" // reading it needs the permission on that module
			}
		}
		return a.problem(r.State, p, a.nextAfterFailure(r))
	}
	for _, d := range a.deployments {
		p := api.Problem{Stage: api.StageRelease, Node: d.node.Name}
		if api.ApplyFailed(d.Outcome) {
			p.Message, p.Cause, p.Fault = "the last push failed on "+p.Node, failureOn(d.node, *d.NodeModule), faultOn(d.node, a.Module)
			return a.problem(d.Outcome, p, "mesh why "+a.Module+" "+p.Node)
		}
		if len(d.Blocked) > 0 && a.Manifest != "" && !d.keepsNewerVersion() {
			p.Message, p.Cause = "held back from "+p.Node, api.Messages(d.Blocked)
			if a.Replicas.Stopped {
				p.Message = "stopped, and " + p.Message
			}
			return a.problem(api.ModuleBlocked, p, cmp.Or(d.Blocked[0].Remedy, "mesh why "+a.Module))
		}
	}
	return false
}

// nodesKnowBetter reports whether a push has left its version on nodes, whose reports then give the current result.
func (a assessment) nodesKnowBetter(r *api.Release) bool {
	failsThere := func(d deployment) bool { return api.ApplyFailed(d.Outcome) && d.Told == r.Manifest }
	return r.State == api.ReleaseUnconfirmed || (r.Push != 0 && slices.ContainsFunc(a.deployments, failsThere))
}

func (a assessment) jobFails() bool {
	i := slices.IndexFunc(a.schedules, jobs.Schedule.Failed)
	if i < 0 || a.Replicas.Wanted == 0 {
		return false
	}
	job := a.schedules[i]
	return a.problem(api.ModuleDegraded, api.Problem{
		Stage: api.StageJob, Message: job.DescribeFailure(), Cause: job.Message, Node: job.Node,
		Fault: schema.Fault{Reason: schema.FaultJobFailed, ExitCode: job.ExitCode},
	}, "mesh job logs "+job.Job)
}

func (a assessment) sandboxFails() bool {
	for _, pool := range a.Replicas.Sandboxes {
		if pool.Failed != "" {
			p := api.Problem{Stage: api.StageReplicas, Message: "a sandbox of " + pool.Template + " did not start", Cause: pool.Failure}
			return a.problem(api.ModuleDegraded, p, "mesh logs --sandbox "+pool.Failed)
		}
	}
	return false
}

// warmingUp ignores a pool that is empty only because its sandboxes are in use.
func (a assessment) warmingUp() bool {
	for _, pool := range a.Replicas.Sandboxes {
		if pool.Wanted > 0 && pool.Warm+pool.InUse == 0 {
			return a.set(api.HealthProgressing, api.ModulePending, "no sandbox of "+pool.Template+" is warm yet", "mesh logs "+a.Module+"/"+pool.Template)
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
	// A secret that failed holds the module back.
	return a.Current && r.Kind != api.ReleaseScale && !slices.ContainsFunc(a.deployments, func(d deployment) bool { return len(d.Blocked) > 0 })
}

func (a assessment) starting() bool {
	for _, replica := range a.Replicas.Nodes {
		if replica.State == api.ReplicaStarting {
			return a.set(api.HealthProgressing, api.ModulePending, "starting on "+replica.Node+a.describeWait(), "mesh status "+a.Module)
		}
	}
	for _, d := range a.deployments {
		if d.Outcome == api.NodePushed {
			return a.set(api.HealthProgressing, api.ModulePending, "pushed to "+d.node.Name+", not applied yet"+a.describeWait(), "mesh status "+a.Module)
		}
	}
	return false
}

func (a assessment) idle() bool {
	delayed := slices.IndexFunc(a.Replicas.Nodes, func(r api.Replica) bool { return r.State == api.ReplicaDelayed })
	switch {
	case a.Replicas.Stopped && a.lacksData: // a start would be refused
		return a.set(api.HealthIdle, api.ModuleStopped, "stopped until it has its data", "mesh doctor")
	case a.Replicas.Stopped:
		return a.set(api.HealthIdle, api.ModuleStopped, "stopped", "mesh start "+a.Module)
	case a.Replicas.Wanted > 0 || len(a.deployments) > 0:
		return false
	case a.source.State == catalogue.StateRemoved:
		return a.set(api.HealthIdle, a.source.State, "its source was removed", "")
	case delayed >= 0:
		return a.set(api.HealthIdle, api.ModulePending, "its first replica "+a.Replicas.Nodes[delayed].Message, "")
	}
	return a.set(api.HealthIdle, a.sourceState(api.ModuleIdle), "not deployed", "mesh deploy "+a.Module)
}

func (a assessment) behind() bool {
	deploy := "mesh deploy " + a.Module
	if !a.Built {
		state := a.sourceState(catalogue.StateBehind)
		switch {
		case a.source.Suspended != "":
			return a.set(api.HealthBehind, state, "builds are suspended", "mesh why "+a.Module)
		case a.Manifest == "" || (a.source.Commit != a.source.BuiltFrom && a.source.PromotedFrom == ""):
			return a.set(api.HealthBehind, state, "the newest commit is not built", deploy)
		}
		return a.set(api.HealthBehind, state, a.source.Reasons[0].Message, deploy)
	}
	undeployed := a.Replicas.Ready < a.Replicas.Wanted
	for _, d := range a.deployments {
		switch {
		case d.reconfigured && d.Running == d.Declared:
			return a.set(api.HealthBehind, api.ModulePending, "its configuration has changed, but is not deployed", deploy)
		case d.Declared == "":
			return a.set(api.HealthBehind, api.ModulePending, "not removed from "+d.node.Name+" yet", removeReplicaCommand(a.source))
		}
		undeployed = undeployed || d.Running != d.Declared
	}
	if pins := a.describePins(); pins != "" && !undeployed {
		return a.set(api.HealthLive, api.ModuleOK, pins, "mesh why "+a.Module)
	}
	return (undeployed || !a.Current) && a.set(api.HealthBehind, api.ModulePending, "built, not deployed", deploy)
}

// ahead reports a version that was deployed after the backup that the mesh was restored from. A deploy could replace it with an older one.
func (a assessment) ahead() bool {
	for _, d := range a.deployments {
		if d.keepsNewerVersion() {
			return a.set(api.HealthBehind, api.ModulePending, api.Messages(d.Blocked), "mesh why "+a.Module)
		}
		if d.Running != "" && d.Running != d.Declared && recovery.RunningGeneration(d.node.Report) > d.node.Pushed {
			return a.set(api.HealthBehind, api.ModulePending, d.node.Name+" runs a version that the mesh has no record of deploying", "mesh plan "+d.node.Name)
		}
	}
	return false
}

// describePins describes the pins that keep nodes from the newest build, or returns "".
func (a assessment) describePins() string {
	const shownNodes = 8
	var pins []string
	nodes := map[string][]string{}
	for _, d := range a.deployments {
		if d.Pin == nil || d.Pin.At == a.Manifest {
			continue
		}
		pin := d.Pin.String()
		if nodes[pin] = append(nodes[pin], d.node.Name); len(nodes[pin]) == 1 {
			pins = append(pins, pin)
		}
	}
	for i, pin := range pins {
		pins[i] = "on " + shortlist.Join(nodes[pin], ", ", shownNodes) + " " + pin
	}
	return strings.Join(pins, "; ")
}
