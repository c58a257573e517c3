// Package effects describes to an operator what sending a set of parts does to a node: the resources that change, and the
// consequences that they may not expect. It decides nothing; package plan does.
package effects

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// SectionIgnored is the reason code for a declaration with sections that no host reads. It does not make the node behind.
const SectionIgnored = "SectionIgnored"

// Describer shares its queries between the nodes of one plan. It is safe for concurrent use if its queryer is.
type Describer struct {
	q         inventory.Queryer
	volumes   memo[struct{}, []api.Volume]
	pastNodes memo[string, []string]  // by module: the nodes that it was ever pushed to
	stepDowns memo[[2]string, string] // see [releasetags.DescribeStepDown], by the digests of both manifests
}

// New returns a Describer for one plan.
func New(q inventory.Queryer) *Describer { return &Describer{q: q} }

// Describe returns the changes and warnings for sending next to a node.
func (p *Describer) Describe(ctx context.Context, last parts.Node, next parts.Set) (api.NodePlan, error) {
	described := api.NodePlan{Node: last.Node}
	before := runningDeclaration(last)
	after := new(next.Declaration())
	described.Changes, described.Warnings = diffDeclarations(before, after)
	switch {
	case inventory.PredatesRestore(last.Report):
		described.Warnings = append(described.Warnings,
			api.PlanWarning{Message: plan.SilentSinceRestore, Remedy: "it is not pushed until it has reported"})
	case last.IsAheadOfBackup():
		described.Warnings = append(described.Warnings, api.PlanWarning{Message: fmt.Sprintf(
			"the node is ahead of the mesh's backup, at generation %d instead of %d; the push also undoes updates that this plan cannot list",
			recovery.RunningGeneration(last.Report), last.Generation)})
	case last.Generation > 0 && !last.HasAppliedLastPush():
		addRetries(&described, last, next)
	}
	if ignored := DescribeIgnoredSections(*after); ignored != "" {
		described.Warnings = append(described.Warnings, api.PlanWarning{Message: ignored, Remedy: reasons.Nodes.Remedy(SectionIgnored)})
	}
	empty, err := p.emptyStorageWarnings(ctx, last, before, after)
	if err != nil {
		return described, err
	}
	stepDowns, err := p.stepDownWarnings(ctx, before, after)
	if err != nil {
		return described, err
	}
	databases, err := secrets.DatabaseChanges(ctx, p.q, before, after)
	if err != nil {
		return described, err
	}
	described.Warnings = slices.Concat(described.Warnings, stepDowns, empty, databases,
		uncheckedCloudInitWarnings(described.Changes, after), ciphertextWarnings(before, described.Changes))
	return described, nil
}

// runningDeclaration returns the "before" side of a diff, or nil for a node that was never pushed. It is the last declaration, except
// for the modules whose update the host has refused or rolled back.
func runningDeclaration(last parts.Node) *schema.Declaration {
	var pushed *schema.Declaration
	if last.Generation > 0 {
		pushed = new(last.Declaration())
	}
	if last.IsAheadOfBackup() {
		return runningAfterRestore(pushed, last.Report)
	}
	if pushed == nil || last.HasAppliedLastPush() {
		return pushed
	}
	for _, module := range last.KnownModules() {
		running := last.Running(module)
		isForgotten := running.Reported != "" && !running.Has(module)
		if isForgotten || (running.Outcome != api.NodeRolledBack && running.Outcome != api.NodeRefused) {
			continue
		}
		partial := last.Partial(module)
		isReverted := func(r schema.Resource) bool {
			_, isGrant := schema.ParseGrantID(r.ID)
			return schema.ModuleOf(r.ID) == module && !isGrant && !slices.Contains(partial, r.ID)
		}
		earlier := slices.DeleteFunc(running.ResourcesOf(module), func(r schema.Resource) bool { return !isReverted(r) })
		pushed.Resources = append(slices.DeleteFunc(pushed.Resources, isReverted), earlier...)
	}
	return pushed
}

// runningAfterRestore returns a node's last pushed declaration as far as its report confirms it. The node may have applied
// later ones, which the backup lacks. Of the resources that they added, only the IDs and types are known.
func runningAfterRestore(pushed *schema.Declaration, report schema.Report) *schema.Declaration {
	running := compose.Empty(report.Node)
	if pushed != nil {
		running = *pushed
	}
	reported := map[string]schema.Resource{}
	for _, status := range report.Resources {
		reported[status.ID] = schema.Resource{ID: status.ID, Type: status.Type}
	}
	running.Resources = slices.DeleteFunc(slices.Clone(running.Resources), func(r schema.Resource) bool {
		_, runs := reported[r.ID]
		delete(reported, r.ID)
		return !runs && r.Type != schema.TypeJob // hosts do not report jobs
	})
	for _, id := range slices.Sorted(maps.Keys(reported)) {
		running.Resources = append(running.Resources, reported[id])
	}
	return &running
}

// addRetries adds the changes that failed in the previous push. The host will retry them when it receives the next one.
func addRetries(described *api.NodePlan, last parts.Node, next parts.Set) {
	outcome, cause := last.PushOutcome(last.Generation)
	if outcome == "" {
		described.Warnings = append(described.Warnings, api.PlanWarning{
			Message: fmt.Sprintf("generation %d is not applied yet; the node will apply its changes as well as those in this plan", last.Generation),
		})
	}
	if !api.ApplyFailed(outcome) {
		return
	}
	for _, module := range next.Modules() {
		if running := last.Running(module); running.Unapplied && parts.SameModule(last.Set, next, module) {
			line, _, _ := strings.Cut(cmp.Or(last.FailureCause(module), cause), "\n")
			described.Warnings = append(described.Warnings, api.PlanWarning{
				Module: module,
				Message: fmt.Sprintf("this push retries the release of %s from generation %d (%s: %s)",
					module, last.Generation, cmp.Or(running.Outcome, outcome), line),
				Remedy: "fix the module first, or return to the last working state: mesh rollback " + last.Node,
			})
		}
	}
	for _, status := range last.Report.Resources {
		_, declared := next.Resource(status.ID)
		listed := slices.ContainsFunc(described.Changes, func(c api.Change) bool { return c.Resource == status.ID })
		module := schema.ModuleOf(status.ID)
		running := last.Running(module)
		reverted := running.Outcome == api.NodeRolledBack && !parts.SameModule(last.Set, next, module)
		if declared && !listed && !reverted && running.Unapplied && status.Message != "" {
			described.Changes = append(described.Changes, api.Change{
				Resource: status.ID, Type: status.Type, Action: "retry", Detail: fmt.Sprintf("not applied in generation %d", last.Generation),
				Interrupts: status.Phase == "running" || status.Phase == "failing",
			})
		}
	}
}
