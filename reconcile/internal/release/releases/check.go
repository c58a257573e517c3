package releases

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/schema"
)

// Reason codes for a release that cannot start.
const (
	nodeNotReady     = "NodeNotReady"
	providerNotReady = "ProviderNotReady"
	databasePending  = "DatabasePending"
	tooFewMembers    = "TooFewMembers"
	awaitsConsumer   = "AwaitsConsumer"
)

// planModule plans a drafted release of one module, and returns the reasons why it cannot start.
func (p *planner) planModule(ctx context.Context, q extension.Queryer) ([]api.Blocked, error) {
	if err := p.readDatabases(ctx, q); err != nil {
		return nil, err
	}
	p.plan()
	if !p.isPart() || len(p.replicas(p.Module)) > 0 { // a push may complete a removal
		if err := p.checkNotRemoved(); err != nil {
			return nil, err
		}
	}
	if err := p.formBatches(); err != nil {
		return nil, err
	}
	p.skipSilentNodes()
	if err := p.recordVersions(ctx, q); err != nil {
		return nil, err
	}
	if err := p.checkJobsHaveData(ctx, q); err != nil {
		return nil, err
	}
	if p.Part.Whole { // the last means of repair has only the checks of its request
		return p.checkNotRejected(), nil
	}
	if err := p.findStrandedConsumers(ctx, q); err != nil {
		return nil, err
	}
	blocked, err := p.checkImageVolumes(ctx, q)
	if err != nil {
		return nil, err
	}
	cutOff, err := p.checkNotCutOff(ctx, q)
	if err != nil {
		return nil, err
	}
	strands, err := p.checkConsumers(ctx, q)
	if err != nil {
		return nil, err
	}
	blocked = slices.Concat(blocked, p.checkMembers(), cutOff, strands)
	for _, node := range sortedKeys(p.Targets) {
		for _, c := range p.conflicts.On(node) {
			blocked = append(blocked, api.Blocked{Module: p.Module, Reason: nodeNotReady, Message: c.String(), Remedy: c.Remedy()})
		}
		if t := p.Targets[node]; t.changes(p.Module) {
			blocked = slices.Concat(blocked, p.blockedOn(node), p.checkProviders(node), p.checkProvidersRun(node))
		}
	}
	for _, s := range p.steps {
		if !s.open() {
			continue
		}
		blocked = append(blocked, p.checkStep(s)...)
		if s.Kind != api.StepReplica {
			continue
		}
		reason, err := p.checkReplica(ctx, q, s.Node)
		if err != nil {
			return nil, err
		}
		if reason != nil {
			blocked = append(blocked, *reason)
		}
	}
	if len(blocked) > 0 {
		return distinct(blocked), nil
	}
	return p.checkAnyReplicaReachable(), nil
}

// checkJobsHaveData refuses release jobs on incomplete data, because the next restore would erase their work. The data is also
// incomplete during a healthy restore or move, but the release waits for that, and is then checked again.
func (p *planner) checkJobsHaveData(ctx context.Context, q extension.Queryer) error {
	if !slices.ContainsFunc(p.steps, func(s step) bool { return s.Kind == api.StepJob }) {
		return nil
	}
	if p.findHold(p.holds) != nil && !p.WithData {
		return nil
	}
	return inventory.CheckDataComplete(ctx, q, p.Module)
}

// skipSilentNodes defers the optional steps on nodes that have not reported since the mesh was restored. Such a node may be
// lost, so the release does not wait for it, and it may have newer data, so it is sent nothing.
func (p *planner) skipSilentNodes() {
	for i, s := range p.steps {
		if s.Optional && inventory.PredatesRestore(p.last[s.Node].Report) {
			p.steps[i].State = api.StepDeferred
			p.steps[i].Message = "the node has not reported since the mesh was recovered; when it has, run mesh push " + s.Node
		}
	}
}

// checkAnyReplicaReachable keeps a deploy or start that has nothing to change from succeeding while no replica can run.
func (p *planner) checkAnyReplicaReachable() []api.Blocked {
	replicas := sortedKeys(p.versions.After)
	promisesToRun := (p.Kind != api.ReleaseScale || p.StopsOrStarts) && !p.isPart()
	reachable := func(node string) bool { return !slices.Contains(p.unreachable, node) }
	if !promisesToRun || len(replicas) == 0 || slices.ContainsFunc(replicas, reachable) || slices.Contains(p.stopped, p.Module) {
		return nil
	}
	return []api.Blocked{{Module: p.Module, Reason: nodeNotReady, Message: replicas[0] + " is unreachable", Remedy: "mesh node show " + replicas[0]}}
}

// checkReplica keeps a deploy from repeating a failed version, a replica from switching to a database that no release
// job has prepared, and an added replica from writing to another database than the running ones. It also keeps a replica from
// starting on an empty volume in place of its data.
func (p *planner) checkReplica(ctx context.Context, q extension.Queryer, node string) (*api.Blocked, error) {
	if p.WithData {
		return nil, nil
	}
	next := p.Targets[node].state()
	leavesData, err := p.checkVolumes(ctx, q, node)
	if err != nil {
		return nil, err
	}
	if leavesData != nil {
		return leavesData, nil
	}
	if p.Kind == api.ReleaseDeploy && !p.Retry {
		return cmp.Or(p.findKeptVersion(node), p.findRejection(node)), nil
	}
	if kept := p.findKeptVersion(node); kept != nil && p.Kind == api.ReleaseScale && !slices.Contains(p.stopped, p.Module) {
		return kept, nil
	}
	if p.Kind != api.ReleaseDeploy && p.switching[replica{Module: p.Module, Node: node}] && len(jobs.ReleaseJobs(p.Module, next.Resources)) > 0 {
		return &api.Blocked{
			Module: p.Module, Reason: databasePending, Remedy: hint.Apply(p.Module),
			Message: "it would switch to another database, and only a deploy runs its release jobs there",
		}, nil
	}
	if p.Kind != api.ReleaseScale || p.last[node].Has(p.Module) {
		return nil, nil
	}
	database, err := secrets.PendingDatabase(ctx, q, next.Declaration, p.Module)
	if database == "" {
		return nil, err
	}
	return &api.Blocked{
		Module: p.Module, Reason: databasePending, Remedy: hint.Apply(p.Module),
		Message: "a new replica would use the database " + database + ", which the running ones do not use yet",
	}, nil
}

func (p *planner) checkVolumes(ctx context.Context, q extension.Queryer, node string) (*api.Blocked, error) {
	blocked, warnings, err := delivery.CheckVolumes(ctx, q, p.last[node], p.Module, p.Targets[node].state().Modules[p.Module])
	if err != nil {
		return nil, err
	}
	if p.Kind == api.ReleaseRollback { // the data stays in its volumes, which the plan names
		blocked = nil
	}
	if blocked = cmp.Or(blocked, p.checkKeptBeforeJobs(node)); blocked != nil {
		return blocked, nil
	}
	blocked, err = p.checkKeptVolumes(ctx, q, node, reportedVolumes(p.last[node].Report, p.Module))
	if blocked == nil {
		p.Warnings = distinct(append(p.Warnings, warnings...))
	}
	return blocked, err
}

// findKeptVersion keeps a deploy or start from returning a surviving node to the version in the mesh's backup.
func (p *planner) findKeptVersion(node string) *api.Blocked {
	target := delivery.KeptVersion{Module: p.Module, Node: node, Assigned: p.Targets[node].state().Modules[p.Module]}
	if !slices.Contains(p.kept, target) {
		return nil
	}
	return new(target.Blocked())
}

func (p *planner) findRejection(node string) *api.Blocked {
	outcome, cause := p.cache.nodes[node].LastOutcome(p.Module)
	return p.rejections.Find(p.last[node], p.Targets[node].state(), p.Module, outcome, cause)
}

// checkNotRejected holds back a version that has failed while the release was waiting.
func (p *planner) checkNotRejected() []api.Blocked {
	for _, node := range p.replicas(p.Module) {
		if reason := p.findRejection(node); reason != nil && !p.Retry {
			return []api.Blocked{*reason}
		}
	}
	return nil
}

// recordVersions notes the module's versions before and after the release.
func (p *planner) recordVersions(ctx context.Context, q extension.Queryer) error {
	before, err := p.cache.deployedVersions(ctx, q, p.Module)
	if err != nil {
		return err
	}
	p.lastSucceeded(before)
	after := maps.Clone(before)
	for node, t := range p.Targets {
		if t.changes(p.Module) {
			after[node] = t.state().Version(p.Module)
		}
	}
	maps.DeleteFunc(after, func(_ string, v splice.Version) bool { return v.Manifest == "" })
	p.versions = versionChange{Before: before, After: after}
	p.Previous, p.Manifest = before.pick().Manifest, after.pick().Manifest
	if p.isPart() { // most replicas may be outside the push
		changed := sortedKeys(p.targetVersions())
		p.Previous = before.pick(changed...).Manifest
		p.Manifest = after.pick(changed...).Manifest
	}
	return nil
}

// targetVersions returns the versions of the replicas that the release adds or updates.
func (r *release) targetVersions() versions {
	all := versions{}
	for node, t := range r.Targets {
		if t.changes(r.Module) && t.state().Has(r.Module) {
			all[node] = t.state().Version(r.Module)
		}
	}
	return all
}

// blockedOn returns why a node's declaration holds the module back. An outdated host that is unreachable cannot be upgraded now.
func (p *planner) blockedOn(node string) []api.Blocked {
	blocked := p.Targets[node].blockedReasons(p.Module)
	for i, b := range blocked {
		if b.Reason == api.ReasonHostOutdated && slices.Contains(p.unreachable, node) {
			blocked[i].Message = node + " is unreachable, and its host is from an earlier release; wait for its return, or remove its replica"
			blocked[i].Remedy = "mesh unassign " + p.Module + " --node " + node
		}
	}
	return blocked
}

func (t target) blockedReasons(module string) []api.Blocked {
	return slices.DeleteFunc(slices.Clone(t.Blocked), func(b api.Blocked) bool { return b.Module != module })
}

// checkProviders reports the providers that cannot give a replica its login. A provider that is held back keeps
// its old grants.
func (p *planner) checkProviders(node string) []api.Blocked {
	var blocked []api.Blocked
	for _, used := range p.Targets[node].Providers[p.Module] {
		t := p.Targets[used.Node]
		grants := t.state().Grants(func(g schema.GrantID) bool {
			return g.Provider == used.Module && g.Consumer == p.Module && g.Node == node
		})
		if used.Grants && len(grants) == 0 {
			blocked = append(blocked, t.blockedReasons(used.Module)...)
		}
	}
	return blocked
}

func (p *planner) checkStep(s step) []api.Blocked {
	last := p.last[s.Node]
	block := func(reason, message, remedy string) []api.Blocked {
		return []api.Blocked{{Module: p.Module, Reason: reason, Message: message, Remedy: remedy}}
	}
	switch {
	case last.Restored:
		return block(nodeNotReady, s.Node+" has not been pushed to since the mesh was recovered", "mesh push "+s.Node)
	case s.cleansUp(), s.Spare > 0 && s.Optional:
		return nil
	case last.Suspended != "" && p.isPart() && s.Kind == api.StepReplica: // since the request; see [runner.skipIfDeparted]
		return nil
	case last.Suspended != "":
		return block(nodeNotReady, s.Node+" is "+last.Suspended, "mesh node resume "+s.Node)
	case !s.Optional && !p.reachable(s.Node):
		return block(nodeNotReady, s.Node+" is unreachable", "mesh node show "+s.Node)
	case s.Joint, s.Whole: // another module frees what it needs in the same declaration
		return nil
	case s.Install && !claimsMore(last.State, p.Targets[s.Node].state().ResourcesOf(s.Module)):
		return p.Targets[s.Node].blockedReasons(s.Module)
	case s.Install:
		return append(p.Targets[s.Node].blockedReasons(s.Module), findConflicts(last.State, p.apply(s, last.State), s.Module)...)
	}
	for _, id := range s.Grants {
		grant, _ := schema.ParseGrantID(id)
		file, _ := p.Targets[s.Node].state().Resource(id)
		upgradedFirst := p.Push == previewedPush && slices.Contains(p.Part.Awaits, s.Module)
		if grant.Serial > 0 && !upgradedFirst && !schema.AcceptsSharedGrants(last.Resources, path.Dir(file.Path)) {
			return block(providerNotReady, "the "+s.Module+" that runs on "+s.Node+" is too old for shared databases", "mesh deploy "+s.Module)
		}
	}
	return nil
}

// findConflicts reports the paths and ports that a module needs and that only a pending change would free.
func findConflicts(last, state splice.State, module string) []api.Blocked {
	if !claimsMore(last, state.ResourcesOf(module)) {
		return nil
	}
	conflicts := compose.Conflicts(state.Resources, module)
	for i := range conflicts {
		conflicts[i].Remedy = "deploy the other module first, or both together: mesh push " + state.Node
	}
	return conflicts
}

// claimsMore reports whether resources need a path or port that they do not have in last. Only then can they cause a conflict.
func claimsMore(last splice.State, resources []schema.Resource) bool {
	return slices.ContainsFunc(resources, func(r schema.Resource) bool {
		old, _ := last.Resource(r.ID)
		hasPathOrPort := r.Path != "" || len(r.Ports) > 0
		return hasPathOrPort && (old.Type != r.Type || old.Path != r.Path || !slices.Equal(old.Ports, r.Ports))
	})
}

func blockedError(blocked []api.Blocked) error {
	if len(blocked) == 0 {
		return nil
	}
	return &api.Error{Code: api.CodeBlocked, Message: blocked[0].Module + " is held back: " + api.Messages(blocked), Remedy: blocked[0].Remedy}
}

func distinct[T comparable](all []T) []T {
	var out []T
	seen := make(map[T]bool, len(all))
	for _, item := range all {
		if !seen[item] {
			seen[item] = true
			out = append(out, item)
		}
	}
	return out
}
