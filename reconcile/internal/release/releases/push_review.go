package releases

import (
	"context"
	"maps"
	"runtime"
	"slices"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// selectionOf returns what a request may push to some nodes.
func selectionOf(c *extension.MethodContext, nodes []string, retry bool) plan.Selection {
	selection := plan.Selection{Nodes: nodes, Retry: retry}
	if own := c.Parent.Selection; own != nil {
		selection.Modules = own.Modules
		selection.Providers = own.Providers
		selection.Sections = own.Sections
		selection.Unreviewed = own.Unreviewed
	}
	return selection
}

// newChooser reads what decides a push to the selected nodes. If onlyBehind is set, it reads and returns only those that may need one.
func newChooser(ctx context.Context, q extension.Queryer, s plan.Selection, onlyBehind bool) (_ *plan.Chooser, nodes []string, _ error) {
	unfinished, scaled, err := readUnfinished(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	nodes = s.Nodes
	if onlyBehind {
		behind, err := delivery.NodesNeedingAttention(ctx, q, nodes)
		if err != nil {
			return nil, nil, err
		}
		isCurrent := func(node string) bool { return unfinished[node] == nil && !slices.Contains(behind, node) }
		nodes = slices.DeleteFunc(slices.Clone(nodes), isCurrent)
	}
	pending, err := delivery.ReadPending(ctx, q, nodes, s.Retry)
	if err != nil {
		return nil, nil, err
	}
	pending.Scaled = scaled
	if !s.RollsBack {
		pending.Unfinished = unfinished
	}
	if pending.Rollouts, err = readRolloutsByNode(ctx, q); err != nil {
		return nil, nil, err
	}
	return plan.NewChooser(pending, s), nodes, nil
}

// readUnfinished returns [plan.Pending.Unfinished] and [plan.Pending.Scaled].
func readUnfinished(ctx context.Context, q extension.Queryer) (targets map[string]map[string]parts.Set, scaled []string, _ error) {
	all, err := loadUnfinished(ctx, q, `module <> $1`, "")
	if err != nil {
		return nil, nil, err
	}
	last := map[string]*release{}
	for _, r := range all {
		if r.Counts != nil {
			scaled = append(scaled, r.Module)
		}
		if r.Kind != api.ReleaseScale {
			last[r.Module] = r
		}
	}
	targets = map[string]map[string]parts.Set{}
	for module, r := range last {
		if r.Kind != api.ReleaseDeploy || r.WithData || r.Failure != "" {
			continue
		}
		for node, t := range r.Targets {
			if !t.Changes(module) {
				continue
			}
			if targets[node] == nil {
				targets[node] = map[string]parts.Set{}
			}
			targets[node][module] = t.State
		}
	}
	return targets, scaled, nil
}

// review has the nodes of a push, checked against their plans.
type review struct {
	*plan.Chooser
	nodes []plan.Reviewed // sorted by name
}

// reviewPlans decides what each node may be sent.
func reviewPlans(ctx context.Context, q extension.Queryer, selection plan.Selection, plans map[string]string) (review, error) {
	selection.Nodes = append([]string{}, sortedKeys(plans)...)
	chooser, names, err := newChooser(ctx, q, selection, false)
	if err != nil {
		return review{}, err
	}
	r := review{Chooser: chooser, nodes: make([]plan.Reviewed, len(names))}
	return r, work.InParallel(runtime.GOMAXPROCS(0), len(names), func(i int) error {
		r.nodes[i] = chooser.Review(names[i], plans[names[i]])
		return nil
	})
}

// newCache returns a cache of the nodes as they were reviewed.
func (r review) newCache() *nodeCache {
	cache := newNodeCache()
	maps.Copy(cache.nodes, r.Nodes)
	return cache
}

// requireAdmitted returns an error unless each node can be sent its plan.
func (r review) requireAdmitted() error {
	for _, n := range r.nodes {
		if n.Result.State != api.NodePushed {
			return &api.Error{
				Code: api.CodeBlocked, Message: "nothing was pushed: " + n.Result.Node + ": " + n.Result.Message, Remedy: "review mesh plan again",
			}
		}
	}
	return nil
}

// draftReleases returns one release for each module that the push changes. It stores nothing.
func (r review) draftReleases(ctx context.Context, q extension.Queryer, in api.PushIn, by string) (plan.Push, map[string]*release, error) {
	input, err := r.readPushInput(ctx, q)
	if err != nil {
		return plan.Push{}, nil, err
	}
	input.Whole = in.Whole
	push := plan.DividePush(input)
	drafted := map[string]*release{}
	for module, draft := range push.Releases {
		request := api.ReleaseIn{
			Module: module, Reason: "push", Batch: pushBatch, Retry: in.Retry, NoBackup: in.NoBackup, SoakSeconds: in.SoakSeconds,
		}
		drafted[module] = newRelease(request, by)
		drafted[module].Targets = draft.Targets
		drafted[module].Part = draft.Part
	}
	for _, n := range r.nodes {
		for _, module := range n.Missed {
			if part := drafted[module]; part != nil {
				part.addCaveat(n.Result.Node, n.Result.Node+" was left out: "+n.Result.Message)
			}
		}
	}
	return push, drafted, nil
}

func (r review) readPushInput(ctx context.Context, q extension.Queryer) (in plan.PushInput, err error) {
	in = plan.PushInput{Reviewed: r.nodes, Scopes: plan.PushScopes(r.nodes), Unreachable: r.Unreachable, Moves: r.Moves}
	if len(in.Scopes) == 0 {
		return in, nil
	}
	holders, err := delivery.GrantHolders(ctx, q, sortedKeys(in.Scopes))
	if err != nil {
		return in, err
	}
	in.Desired = map[string]plan.Desired{}
	var digests []string
	for _, n := range r.nodes {
		if n.Result.State == api.NodePushed {
			in.Desired[n.Result.Node] = plan.Desired{Set: n.Next, Blocked: n.Blocked}
		}
		for _, module := range n.Changed {
			digests = append(digests, n.Last.Manifest(module), n.Next.Manifest(module))
		}
	}
	if in.Manifests, err = inventory.Documents(ctx, q, distinct(digests)); err != nil {
		return in, err
	}
	if err := resolveProviders(ctx, q, in.Desired, sortedKeys(in.Desired)); err != nil {
		return in, err
	}
	for module, scope := range in.Scopes {
		scope.Holders = holders[module]
		in.Scopes[module] = scope
		if err := addProviderNodes(ctx, q, in.Desired, scope); err != nil {
			return in, err
		}
	}
	return in, nil
}

// addProviderNodes adds the wanted parts of the nodes that a release needs, and that the push does not name.
func addProviderNodes(ctx context.Context, q extension.Queryer, all map[string]plan.Desired, scope plan.Scope) error {
	for missing := scope.Missing(all); len(missing) > 0; missing = scope.Missing(all) {
		nodes, err := delivery.ReadPushedBriefly(ctx, q, missing)
		if err != nil {
			return err
		}
		for _, node := range missing {
			all[node] = plan.Desired{Set: nodes[node].Wanted}
		}
		if err := resolveProviders(ctx, q, all, missing); err != nil {
			return err
		}
	}
	return nil
}

func resolveProviders(ctx context.Context, q extension.Queryer, all map[string]plan.Desired, nodes []string) error {
	snapshot, err := inventory.ReadSnapshot(ctx, q, nodes)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		d := all[node]
		d.Providers = plan.ProvidersOf(compose.Resolve(snapshot.Mesh, node))
		all[node] = d
	}
	return nil
}
