package dashboard

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// planPush does what mesh plan and mesh push --expect do, for the node in the path or else for all that are behind.
func planPush(r *request) (*plan, error) {
	p := &plan{Title: "Push pending changes", Verb: "Push", Back: backToHome}
	in := api.PlanIn{Behind: true, Modules: true, Retry: r.Query("retry") != ""}
	if node := r.backToNode(); node.Label != "" {
		p.Title = "Push " + node.Label
		p.Back = node
		in.Behind = false
		in.Nodes = []string{node.Label}
	}
	preview, err := call(r, api.DeliveryPlan, in)
	if err != nil {
		return nil, err
	}
	push := api.PushIn{Plans: map[string]string{}, Retry: in.Retry, Exact: true}
	if uncomposed, ok := errors.AsType[*api.Error](preview.UncomposedError()); ok {
		p.warn("not in this push: "+uncomposed.Message, uncomposed.Remedy)
	}
	var pushed []api.NodePlan
	for _, node := range preview.Nodes {
		if in.Behind && node.Suspended != "" {
			p.warn(node.Node+" is skipped: "+node.Suspended, "mesh node resume "+node.Node)
			continue
		}
		p.addObstacles(node)
		if node.Behind {
			push.Plans[node.Node] = node.Hash
			pushed = append(pushed, node)
		}
		if len(node.RolledBack) > 0 && !in.Retry {
			p.Instead = []link{{Label: "Try the rolled-back versions again", URL: r.Link("retry", "1")}}
		}
	}
	if len(pushed) == 0 {
		p.Nothing = "a push would change nothing"
	} else {
		p.Facts = []fact{{"Nodes", listNodes(slices.Collect(maps.Keys(push.Plans)))}, {"Plan", preview.Hash}}
	}
	p.addReleases(preview.Modules, pushed)
	if in.Behind {
		if err := r.warnOfUnbuilt(p); err != nil {
			return nil, err
		}
	}
	p.basis = []any{preview.Hash, push}
	p.apply = func(r *request) (string, error) { return r.startPush(push) }
	return p, nil
}

// addObstacles adds the warnings of a node's plan, and the reasons why a push would leave something out.
func (p *plan) addObstacles(node api.NodePlan) {
	for _, warning := range node.Warnings {
		p.warn(warning.Message, warning.Remedy)
	}
	p.warnOfHeldBack(node.Blocked)
	if node.Suspended != "" {
		p.Blocked = append(p.Blocked, api.Blocked{Message: "pushes are suspended: " + node.Suspended, Remedy: "mesh node resume " + node.Node})
	}
	if node.Rollout != "" && node.Behind {
		p.Blocked = append(p.Blocked, api.Blocked{
			Message: node.Node + " is part of unfinished rollout " + node.Rollout, Remedy: "mesh rollout ls",
		})
	}
}

func (p *plan) warnOfHeldBack(blocked []api.Blocked) {
	for _, held := range blocked {
		p.warn(held.Module+" is held back: "+held.Message, held.Remedy)
	}
}

// addReleases adds a part for each module, and one for the changes that belong to no release.
func (p *plan) addReleases(releases []api.ReleasePlan, nodes []api.NodePlan) {
	changes := describeChangesByModule(nodes)
	for _, release := range releases {
		part := planPart{Title: release.Module, Warnings: release.Warnings}
		for _, input := range release.Inputs {
			part.Facts = append(part.Facts, fact{"change", input.String()})
		}
		part.Facts = append(part.Facts, changes[release.Module]...)
		delete(changes, release.Module)
		for _, step := range api.MergeBatches(release.Steps, listNodes) {
			part.Steps = append(part.Steps, planStep{Title: step.String()})
		}
		p.warnOfHeldBack(release.Blocked)
		p.Parts = append(p.Parts, part)
	}
	if len(changes) == 0 && len(releases) > 0 {
		return
	}
	rest := planPart{Title: "Nodes", Steps: []planStep{{Title: "send each node its declaration"}}}
	for _, module := range slices.Sorted(maps.Keys(changes)) {
		rest.Facts = append(rest.Facts, changes[module]...)
	}
	p.Parts = append(p.Parts, rest)
}

// describeChangesByModule describes each change once, with all the nodes that have it.
func describeChangesByModule(nodes []api.NodePlan) map[string][]fact {
	var distinct []api.Change
	nodesOf := map[api.Change][]string{}
	for _, node := range nodes {
		for _, change := range node.Changes {
			if nodesOf[change] == nil {
				distinct = append(distinct, change)
			}
			nodesOf[change] = append(nodesOf[change], node.Node)
		}
	}
	byModule := map[string][]fact{}
	for _, change := range distinct {
		module := schema.ModuleOf(change.Resource)
		text := cmp.Or(describeSection(change), change.Type+" "+change.Resource) + " on " + listNodes(nodesOf[change])
		byModule[module] = append(byModule[module], fact{change.Action, joinDetails(text, shortDigests(change.Detail))})
	}
	return byModule
}

func (r *request) warnOfUnbuilt(p *plan) error {
	behind, err := callIfAllowed(r, api.ModuleBehind, api.None{})
	if err != nil {
		return err
	}
	var names []string
	for _, module := range slices.Concat(behind.Modules, behind.Broken) {
		names = append(names, module.Module)
	}
	if len(names) > 0 {
		p.warn("not built yet: "+shortlist.Join(names, ", ", maxListedNames), "a push includes only the commits that are built")
	}
	return nil
}

// startPush returns the page that shows the push's progress.
func (r *request) startPush(in api.PushIn) (string, error) {
	out, err := call(r, api.DeliveryPush, in)
	if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Code == api.CodeBlocked {
		// After a conflict, the action shows the plan again if it has just changed.
		return "", &api.Error{Code: api.CodeConflict, Message: refusal.Message, Remedy: refusal.Remedy}
	}
	if err != nil {
		return "", err
	}
	for _, node := range out.Nodes {
		if node.Release != 0 {
			return pushURL(node.Release), nil
		}
	}
	if len(out.Nodes) == 1 {
		return resourceURL("node/"+out.Nodes[0].Node) + "/pushes/" + strconv.FormatInt(out.Nodes[0].Generation, 10), nil
	}
	return backToNodes.URL, nil
}

func planCancelPush(r *request) (*plan, error) {
	push, err := r.loadPush()
	if err != nil {
		return nil, err
	}
	p := callPlan("Cancel a push", "Cancel the push", link{Label: "Push", URL: pushURL(push.ID)}, api.ReleaseCancel, api.ReleaseRef{ID: push.ID},
		planStep{Title: "cancel the unfinished releases, and roll back the replicas that they have changed", Detail: "Finished releases stay."})
	if push.Done() {
		p.Nothing = "the push has ended"
	}
	return p, nil
}
