package releases

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/reconcile/internal/release/effects"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// hash identifies the versions that a release deploys. It leaves out secrets, which a dry run generates and
// discards, and the nodes' current states, which an earlier release may still be changing.
func (r *release) hash() string {
	text := r.Kind + " " + r.Module
	for _, node := range sortedKeys(r.versions.After) {
		text += " " + node
		if r.Kind != api.ReleaseScale {
			text += "=" + r.versions.After[node].Digest()
		}
		if r.Kind == api.ReleaseDeploy { // so that no route is opened after the review
			text += protection.Fingerprint(r.Targets[node].State.ResourcesOf(r.Module))
		}
	}
	return schema.Digest([]byte(text))
}

// describe returns the plan for an operator to review.
func (p *planned) describe(ctx context.Context, q extension.Queryer) (api.ReleasePlan, error) {
	plan := api.ReleasePlan{
		Module: p.Module, Kind: p.Kind, Manifest: p.Manifest, Previous: p.Previous,
		Nodes: append([]string{}, sortedKeys(p.versions.After)...), Steps: []api.ReleaseStep{}, Blocked: p.blocked,
	}
	if !p.isPart() { // a push has a hash for each node
		plan.Hash = p.hash()
	}
	if len(p.blocked) > 0 {
		return plan, nil
	}
	if err := p.describeInputs(ctx, q, &plan); err != nil {
		return plan, err
	}
	p.describeCounts(&plan)
	if err := p.describeChangedVariables(ctx, q, &plan); err != nil {
		return plan, err
	}
	describer := effects.New(q)
	for _, s := range p.steps {
		if s.Kind != api.StepJob && s.Kind != api.StepSave && !p.isPart() { // a push's plan has the changes by node
			update, err := describer.Describe(ctx, p.Nodes[s.Node], p.apply(s, p.Nodes[s.Node].Set))
			if err != nil {
				return plan, err
			}
			s.Changes = slices.DeleteFunc(update.Changes, func(c api.Change) bool { return schema.ModuleOf(c.Resource) != s.Module })
			own := slices.DeleteFunc(update.Warnings, func(w api.PlanWarning) bool { return w.Module != s.Module })
			plan.Warnings = append(plan.Warnings, own...)
		}
		plan.Steps = append(plan.Steps, s.ReleaseStep)
	}
	plan.Warnings = distinct(slices.Concat(plan.Warnings, p.warnings()))
	if hold := p.findHold(p.Holds); hold != nil {
		plan.Warnings = append(plan.Warnings, api.PlanWarning{Module: p.Module, Message: "the release waits for " + hold.String() + ", and is then planned again"})
		return plan, nil
	}
	plan.Stopped = slices.Contains(p.Stopped, p.Module)
	if !plan.Stopped {
		return plan, nil
	}
	until := "mesh start " + p.Module
	if p.Incomplete[p.Module] != nil {
		until = "it has its data; see mesh doctor"
	}
	plan.Warnings = append(plan.Warnings, api.PlanWarning{Module: p.Module, Message: p.Module + " stays stopped until " + until})
	return plan, nil
}

func (p *planned) describeChangedVariables(ctx context.Context, q extension.Queryer, plan *api.ReleasePlan) (err error) {
	if plan.Kind != api.ReleaseDeploy || plan.Manifest == "" {
		return nil
	}
	plan.ChangedVariables, _, err = builds.ChangedVariables(ctx, q, plan.Manifest)
	if len(plan.ChangedVariables) > 0 && !p.carriesChange { // a deploy that carries a change builds again by itself
		plan.Warnings = append(plan.Warnings, api.PlanWarning{
			Module: plan.Module, Message: "this build has other values of " + strings.Join(plan.ChangedVariables, ", ") + " than the config",
			Remedy: "mesh deploy " + plan.Module + " --keep-build builds the deployed commit again",
		})
	}
	return err
}

// warnOfMissingLimits explains a request for memory or CPU that the operator may take for a limit.
func (p *planned) warnOfMissingLimits(place *api.PlaceIn) []api.PlanWarning {
	if place == nil || place.Wanted == nil {
		return nil
	}
	for _, node := range p.replicas {
		for _, r := range p.Targets[node].State.ResourcesOf(p.Module) {
			reserved, limits := place.Wanted.Resources, cmp.Or(r.Limits, &schema.Limits{})
			unlimited := (reserved.Memory > 0 && limits.Memory == 0) || (reserved.CPU > 0 && limits.CPUs == 0)
			if r.Type == schema.TypeContainer && unlimited {
				return []api.PlanWarning{{
					Module: p.Module, Message: "reserving memory or CPU limits nothing: " + r.ID + " can still use all of the node's",
					Remedy: `to limit it, set "limits" in module.json, or mem_limit and cpus in a Compose file`,
				}}
			}
		}
	}
	return nil
}

func (p *planned) warnings() []api.PlanWarning {
	var all []api.PlanWarning
	warn := func(message, remedy string) {
		all = append(all, api.PlanWarning{Module: p.Module, Message: message, Remedy: remedy})
	}
	for _, message := range p.Warnings {
		warn(message, "")
	}
	if p.Kind == api.ReleaseRollback && p.versions.Before.Pick().Config.Own != p.versions.After.Pick().Config.Own {
		warn("the rollback also restores that release's config, which later deploys keep", "to keep the deployed config, add --keep-config")
	}
	for _, s := range p.steps {
		if s.Kind != api.StepSave && !p.Reachable(s.Node) {
			warn(s.Node+" is unreachable, and applies its changes when it returns", "")
		}
	}
	for _, node := range p.replicas {
		state := p.Targets[node].State
		hasJobs := plan.HasReleaseJobs(state, p.Module) || plan.HasReleaseJobs(p.Nodes[node].Set, p.Module)
		if p.Kind == api.ReleaseRollback && hasJobs {
			warn("a rollback neither undoes nor reruns release jobs", "the earlier version must work with the data as it is now")
		}
		if pin := plan.RollbackPin(state, p.Module); pin != nil && p.Kind == api.ReleaseDeploy && !p.KeepBuild {
			warn(p.Module+" is "+pin.String(), "to deploy the newest build anyway: mesh deploy "+p.Module+" --retry")
		}
	}
	return all
}
