package delivery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// pushPlanner computes the plan of each node for one API request.
type pushPlanner struct {
	q         inventory.Queryer
	scope     pushScope
	retry     bool // plan to try rolled-back modules again
	skipsJobs bool
	reviews   bool // the modules' releases will be planned too
	compactor splice.Compactor
	volumes   memo[struct{}, []api.Volume]
	pastNodes memo[string, []string]  // by module: the nodes that it was ever pushed to
	stepDowns memo[[2]string, string] // see [releasetags.DescribeStepDown], by the digests of both manifests
}

// plannedNode is a node's plan, with the input for the plans of its modules.
type plannedNode struct {
	plan     api.NodePlan
	reviewed *Reviewed // see [pushPlanner.reviews]
}

// plan returns the plans of the named nodes that have been composed. If onlyBehind is set, it omits those that need no attention, and
// reads only their hashes and generations.
func (p *pushPlanner) plan(ctx context.Context, names []string, onlyBehind bool, connections int) ([]plannedNode, error) {
	all, err := readPushProgress(ctx, p.q, names)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(f nodeStatus) bool {
		return onlyBehind && !f.isBehind() && len(f.Blocked)+len(p.scope.unfinished.Targets[f.Name]) == 0
	})
	batches := slices.Collect(slices.Chunk(all, batchSize))
	plans := make([][]plannedNode, len(batches))
	err = inParallelUpTo(connections, len(batches), func(i int) (err error) {
		plans[i], err = p.planBatch(ctx, slices.Clone(batches[i]), onlyBehind)
		return err
	})
	return slices.Concat(plans...), err
}

func (p *pushPlanner) planBatch(ctx context.Context, all []nodeStatus, onlyBehind bool) ([]plannedNode, error) {
	names := make([]string, len(all))
	for i := range all {
		names[i] = all[i].Name
	}
	if err := completeStatuses(ctx, p.q, names, all); err != nil {
		return nil, err
	}
	in, err := readPushInputs(ctx, p.q, names, p.scope, false)
	if err != nil {
		return nil, err
	}
	var planned []plannedNode
	for _, f := range all {
		plan, err := p.planNode(ctx, f, in)
		if err != nil {
			return nil, err
		}
		if plan == nil || (onlyBehind && !f.isBehind() && !plan.Behind && len(plan.Blocked) == 0) {
			continue
		}
		node := plannedNode{plan: *plan}
		if p.reviews {
			reviewed, err := in.review(f.Name, plan.Hash, p.retry, &p.compactor)
			if err != nil {
				return nil, err
			}
			node.reviewed = &reviewed
		}
		planned = append(planned, node)
	}
	return planned, nil
}

// completeStatuses adds to the result of readPushProgress what a plan needs. For a node that has applied its last push, those are only
// the pins.
func completeStatuses(ctx context.Context, q inventory.Queryer, names []string, all []nodeStatus) error {
	var pins map[string]map[string]api.Pin
	if err := q.QueryRow(ctx, `SELECT jsonb_object_agg(name, `+pinsSQL+`) FROM unnest($1::text[]) n (name)`, names).Scan(&pins); err != nil {
		return fmt.Errorf("read pinned modules: %w", err)
	}
	unsettled := map[string]*nodeStatus{}
	for i, f := range all {
		if all[i].Pins = pins[f.Name]; f.Pushed > 0 && !f.hasAppliedLastPush() {
			unsettled[f.Name] = &all[i]
		}
	}
	if len(unsettled) == 0 {
		return nil
	}
	complete, err := queryNodeStatuses(ctx, q, slices.Collect(maps.Keys(unsettled)), nil, bulkyInventory)
	for _, f := range complete {
		*unsettled[f.Name] = f
	}
	return err
}

// planNode returns the changes that a push would make on a node, or nil if the node has not been composed or is not selected.
func (p *pushPlanner) planNode(ctx context.Context, f nodeStatus, in pushInputs) (*api.NodePlan, error) {
	now := in.composed[f.Name]
	last, exists := in.last[f.Name]
	if now == nil || !exists {
		return nil, nil
	}
	c, err := in.choose(f.Name, p.retry)
	if err != nil {
		return nil, err
	}
	next := c.next
	plan := &api.NodePlan{Node: f.Name, Hash: c.hash(p.retry), Pins: f.Pins, Suspended: last.Suspended, RolledBack: c.rejectedModules()}
	plan.Blocked = in.selection.keepSelected(slices.Concat(describeConflicts(in.conflicts.On(f.Name)), c.blocked))
	unwanted := in.unfinished.unwanted(last.State, next, plan.Blocked)
	if c.idle && len(unwanted) == 0 {
		if len(plan.Blocked) == 0 {
			return nil, nil
		}
		return plan, nil
	}
	f.Hash = next.Hash // a change that is held back needs no push
	plan.Behind = f.isBehind()
	if err := p.describeChanges(ctx, f, plan, last, &next.Declaration); err != nil {
		return nil, err
	}
	isHeld := func(module string) bool { return !p.retry && slices.Contains(plan.RolledBack, module) }
	plan.Changes = slices.DeleteFunc(plan.Changes, func(c api.Change) bool {
		return isHeld(schema.ModuleOf(c.Resource)) && splice.SameResource(last.State, next, c.Resource)
	})
	plan.Warnings = slices.DeleteFunc(plan.Warnings, func(w api.PlanWarning) bool { return isHeld(w.Module) })
	for _, module := range unwanted {
		plan.Behind = true
		plan.Warnings = append(plan.Warnings, api.PlanWarning{
			Module: module, Message: "an unfinished release is about to change " + module + " here, and this push then changes it back",
			Remedy: "to stop that release now: mesh cancel " + module,
		})
	}
	if doubt := in.possibleMove(last); doubt != nil {
		plan.Warnings = append(plan.Warnings, *doubt)
	}
	if !p.skipsJobs {
		plan.Warnings = append(plan.Warnings, releaseJobWarnings(last.State, next)...)
	}
	return plan, nil
}

// describeChanges adds to plan the effects of going from the last push to after.
func (p *pushPlanner) describeChanges(ctx context.Context, f nodeStatus, plan *api.NodePlan, last Pushed, after *schema.Declaration) error {
	pushed := last.declaration()
	before, err := p.baselineDeclaration(ctx, f, pushed)
	if err != nil {
		return err
	}
	ahead := last.aheadOfBackup()
	if ahead {
		before = runningAfterRestore(pushed, last.Report)
	}
	plan.Changes, plan.Warnings = diffDeclarations(before, after)
	switch {
	case inventory.PredatesRestore(last.Report):
		plan.Warnings = append(plan.Warnings, api.PlanWarning{Message: silentSinceRestore, Remedy: "it is not pushed until it has reported"})
	case ahead:
		plan.Warnings = append(plan.Warnings, api.PlanWarning{Message: fmt.Sprintf(
			"the node is ahead of the mesh's backup, at generation %d instead of %d; the push also undoes updates that this plan cannot list",
			recovery.RunningGeneration(last.Report), last.Generation)})
	case pushed != nil && !f.hasAppliedLastPush():
		f.addRetriesToPlan(plan, pushed, after)
	}
	if ignored := describeIgnoredSections(*after); ignored != "" {
		plan.Warnings = append(plan.Warnings, api.PlanWarning{Message: ignored, Remedy: reasons.Nodes.Remedy(SectionIgnored)})
	}
	empty, err := p.emptyStorageWarnings(ctx, last, before, after)
	if err != nil {
		return err
	}
	stepDowns, err := p.stepDownWarnings(ctx, before, after)
	if err != nil {
		return err
	}
	databases, err := secrets.DatabaseChanges(ctx, p.q, before, after)
	plan.Warnings = slices.Concat(plan.Warnings, stepDowns, empty, databases,
		uncheckedCloudInitWarnings(plan.Changes, after), ciphertextWarnings(before, plan.Changes))
	return err
}

// DescribeUpdate returns the changes and warnings for sending next to a node.
func DescribeUpdate(ctx context.Context, q inventory.Queryer, last Pushed, next splice.State) (api.NodePlan, error) {
	plan := api.NodePlan{Node: last.Node}
	all, err := readNodeStatuses(ctx, q, []string{last.Node})
	if err == nil && len(all) > 0 {
		err = (&pushPlanner{q: q}).describeChanges(ctx, all[0], &plan, last, &next.Declaration)
	}
	return plan, err
}

func releaseJobWarnings(before, after splice.State) []api.PlanWarning {
	var warnings []api.PlanWarning
	for _, job := range after.Resources {
		module := schema.ModuleOf(job.ID)
		if job.When == schema.WhenRelease && before.Version(module).Digest() != after.Version(module).Digest() {
			warnings = append(warnings, api.PlanWarning{
				Module: module, Message: "the release job " + job.ID + " runs first, unless another node already has this version",
			})
		}
	}
	return warnings
}

// baselineDeclaration returns the "before" side of a plan's diff, based on the last pushed declaration. If
// the host refused or rolled back a module's update, an older version is still running. The baseline then
// lists that older version's resources.
func (p *pushPlanner) baselineDeclaration(ctx context.Context, f nodeStatus, pushed *schema.Declaration) (*schema.Declaration, error) {
	if pushed == nil || f.hasAppliedLastPush() {
		return pushed, nil
	}
	before, releases := *pushed, f.moduleApplyStates()
	for _, module := range slices.Sorted(maps.Keys(releases)) {
		r := releases[module]
		if r.outcome != api.NodeRolledBack && r.outcome != api.NodeRefused {
			continue
		}
		earlier, err := store.Value[[]schema.Resource](ctx, p.q, "read the declaration from which module "+module+" is running on node "+f.Name, `
SELECT (SELECT body->'resources' FROM mesh.declarations
  WHERE node = $1 AND body->'modules'->>$2 = $3 AND (epoch, generation) < ($4, $5) AND outcome <> 'refused'
  ORDER BY outcome = 'applied' DESC, epoch DESC, generation DESC LIMIT 1)`, f.Name, module, r.running, pushed.Epoch, pushed.Generation)
		if err != nil {
			return nil, err
		}
		if earlier == nil && r.running != "" {
			continue // the running version's declaration is no longer stored, so base the plan on the last pushed version
		}
		reverted := func(resource schema.Resource) bool {
			return schema.ModuleOf(resource.ID) == module && !slices.Contains(r.partial, resource.ID)
		}
		before.Resources = append(slices.DeleteFunc(slices.Clone(before.Resources), reverted),
			slices.DeleteFunc(earlier, func(resource schema.Resource) bool { return !reverted(resource) })...)
	}
	return &before, nil
}

// addRetriesToPlan adds to plan the changes that failed in the previous push. The host will retry them when
// it receives the next push.
func (f nodeStatus) addRetriesToPlan(plan *api.NodePlan, pushed, after *schema.Declaration) {
	outcome, cause := f.generationOutcome(f.Pushed)
	if outcome == "" {
		plan.Warnings = append(plan.Warnings, api.PlanWarning{
			Message: fmt.Sprintf("generation %d is not applied yet; the node will apply its changes as well as those in this plan", f.Pushed),
		})
	}
	if !api.ApplyFailed(outcome) {
		return
	}
	releases := f.moduleApplyStates()
	for _, module := range slices.Sorted(maps.Keys(after.Modules)) {
		if r := releases[module]; r.outcome != "" && moduleResourcesEqual(module, pushed, after) {
			line, _, _ := strings.Cut(cmp.Or(f.moduleFailureCause(module), cause), "\n")
			plan.Warnings = append(plan.Warnings, api.PlanWarning{
				Module:  module,
				Message: fmt.Sprintf("this push retries the release of %s from generation %d (%s: %s)", module, f.Pushed, r.outcome, line),
				Remedy:  "fix the module first, or return to the last working state: mesh rollback " + f.Name,
			})
		}
	}
	for _, status := range f.report.Resources {
		declared := slices.ContainsFunc(after.Resources, func(r schema.Resource) bool { return r.ID == status.ID })
		listed := slices.ContainsFunc(plan.Changes, func(c api.Change) bool { return c.Resource == status.ID })
		module := schema.ModuleOf(status.ID)
		reverted := releases[module].outcome == api.NodeRolledBack && !moduleResourcesEqual(module, pushed, after)
		if declared && !listed && !reverted && releases[module].outcome != "" && status.Message != "" {
			plan.Changes = append(plan.Changes, api.Change{
				Resource: status.ID, Type: status.Type, Action: "retry", Detail: fmt.Sprintf("not applied in generation %d", f.Pushed),
				Interrupts: status.Phase == "running" || status.Phase == "failing",
			})
		}
	}
}

func moduleResourcesEqual(module string, a, b *schema.Declaration) bool {
	other := func(r schema.Resource) bool { return schema.ModuleOf(r.ID) != module }
	return reflect.DeepEqual(slices.DeleteFunc(slices.Clone(a.Resources), other), slices.DeleteFunc(slices.Clone(b.Resources), other))
}
