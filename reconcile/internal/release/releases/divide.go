package releases

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/replicas"
	"github.com/mesh-control/mesh/schema"
)

// division splits the reviewed declarations of a push into one release for each changed module.
type division struct {
	in      api.PushIn
	results []api.NodePush         // of all nodes in the request
	nodes   map[string]*nodeChange // those that may be pushed, and the nodes of their providers
	parts   map[string]*release    // by module
	// rewired names the server whose new address makes the push send whole nodes.
	rewired string
}

// nodeChange is what a push means for one node.
type nodeChange struct {
	delivery.Reviewed
	named     bool // otherwise the node only hosts a provider
	whole     bool // it gets its whole declaration at once
	providers map[string][]provider
}

// getsSectionsFirst reports whether the push sends the node's own sections no later than any step of a module's release. modules lists
// those that the release concerns there. A provider or a member of the database cluster can precede a whole declaration.
func (n *nodeChange) getsSectionsFirst(module string, modules []string) bool {
	onlyWholeSteps := slices.Equal(modules, []string{module}) && module != dbcluster.Module
	return n.named && (!n.whole || onlyWholeSteps)
}

// servers are the modules through which the controller reaches its data and the hosts.
var servers = []string{"broker", "postgres", "registry"}

// divide drafts the releases of a push. It changes nothing.
func divide(ctx context.Context, q extension.Queryer, in api.PushIn, reviewed []delivery.Reviewed, by string) (*division, error) {
	d := &division{in: in, nodes: map[string]*nodeChange{}, parts: map[string]*release{}}
	for _, r := range reviewed {
		d.results = append(d.results, r.Result)
		if r.Result.State == api.NodePushed {
			d.addNode(r, by)
		}
	}
	d.chooseWholeNodes()
	if len(d.parts) == 0 {
		return d, nil
	}
	for _, r := range reviewed {
		for _, module := range r.Missed {
			if part := d.parts[module]; part != nil {
				part.addCaveat(r.Result.Node, r.Result.Node+" was left out: "+r.Result.Message)
			}
		}
	}
	if err := d.draftTargets(ctx, q); err != nil {
		return nil, err
	}
	return d, d.linkParts(ctx, q)
}

func (d *division) addNode(r delivery.Reviewed, by string) {
	n := &nodeChange{Reviewed: r, named: true}
	d.nodes[r.Result.Node] = n
	for _, module := range n.Changed {
		if d.parts[module] == nil {
			d.parts[module] = newRelease(api.ReleaseIn{
				Module: module, Reason: "push", Batch: pushBatch, Retry: d.in.Retry, NoBackup: d.in.NoBackup, SoakSeconds: d.in.SoakSeconds,
			}, by)
			d.parts[module].Targets = map[string]target{}
		}
		d.parts[module].Targets[r.Result.Node] = target{Modules: []string{module}}
	}
}

// newCache returns a cache of the nodes as they were reviewed.
func (d *division) newCache() *nodeCache {
	cache := newNodeCache()
	for node, n := range d.nodes {
		if n.named {
			cache.putDeclaration(node, n.Last)
		}
	}
	return cache
}

// changedManifests returns the digests of the changed modules, before and after the push.
func (d *division) changedManifests() (digests []string) {
	for _, n := range d.nodes {
		for _, module := range n.Changed {
			digests = append(digests, n.Last.State.Outline.Modules[module], n.Next.Outline.Modules[module])
		}
	}
	return distinct(digests)
}

// chooseWholeNodes finds the nodes on which no single module can be changed, because the host does not have their last declaration.
func (d *division) chooseWholeNodes() {
	d.rewired = d.findRewiredServer()
	all := d.in.Whole || d.rewired != ""
	for _, n := range d.nodes {
		all = all || n.Last.Restored
	}
	for _, n := range d.nodes {
		last, report := n.Last.State.Outline, n.Last.Report
		unknown := last.Generation == 0 || report.Seen == 0 || report.Seen > last.Generation
		n.whole = all || unknown || report.Refused == last.Generation
	}
}

// findRewiredServer returns a server whose change may cut off the controller or the hosts until they have their part of the push. The
// controller could then send no further step.
func (d *division) findRewiredServer() string {
	var server string
	clientsChange := d.parts["controller"] != nil
	for _, node := range sortedKeys(d.nodes) {
		last, next := d.nodes[node].Last.State.Outline, d.nodes[node].Next.Outline
		if last.Generation == 0 {
			continue
		}
		clientsChange = clientsChange || !splice.SameAddresses(last, next)
		for _, module := range servers {
			if last.Has(module) != next.Has(module) || !maps.Equal(last.Version(module).Settings, next.Version(module).Settings) {
				server = module
			}
		}
	}
	if !clientsChange {
		return ""
	}
	return server
}

// draftTargets gives each release the parts of the declarations that concern its module and its providers.
func (d *division) draftTargets(ctx context.Context, q extension.Queryer) error {
	snapshot, err := inventory.ReadSnapshot(ctx, q, sortedKeys(d.nodes))
	if err != nil {
		return err
	}
	holders, err := replicas.GrantHolders(ctx, q, sortedKeys(d.parts))
	if err != nil {
		return err
	}
	for module, r := range d.parts {
		modulesOn, err := walkProviders(r, holders[module], func(node string) (map[string][]provider, error) { return d.resolve(ctx, q, snapshot, node) })
		if err != nil {
			return err
		}
		d.fillTargets(r, modulesOn)
	}
	return nil
}

// resolve returns the providers of a node's modules. It reads the node if the push does not name it.
func (d *division) resolve(ctx context.Context, q extension.Queryer, snapshot inventory.Snapshot, node string) (map[string][]provider, error) {
	if d.nodes[node] == nil {
		state, err := delivery.ReadComposed(ctx, q, node)
		if err != nil {
			return nil, err
		}
		if snapshot, err = inventory.ReadSnapshot(ctx, q, []string{node}); err != nil {
			return nil, err
		}
		d.nodes[node] = &nodeChange{Next: new(splice.Compactor).Compact(state)}
	}
	n := d.nodes[node]
	if n.providers == nil {
		n.providers = providersOf(compose.Resolve(snapshot.Mesh, node))
	}
	return n.providers, nil
}

func (d *division) fillTargets(r *release, modulesOn map[string][]string) {
	involved := map[string]bool{}
	for _, modules := range modulesOn {
		for _, module := range modules {
			involved[module] = true
		}
	}
	r.Part.Providers = slices.DeleteFunc(sortedKeys(involved), func(module string) bool { return module == r.Module || d.parts[module] == nil })
	r.Part.Whole = true
	r.Part.Large = len(modulesOn) > manyNodes
	for node, modules := range modulesOn {
		n, t := d.nodes[node], r.Targets[node]
		t.NoRegistry = r.Part.Large && n.getsSectionsFirst(r.Module, modules) // it would be half of each target
		t.State = &lazyState{load: func() splice.State {
			concerns := func(g schema.GrantID) bool { return involved[g.Consumer] || g.Provider == r.Module }
			state := n.Next.Select(modules...).Only(modules, concerns).WithDataGeneration(n.Next.Outline, r.Module)
			if t.NoRegistry {
				return state.WithRegistry(splice.State{})
			}
			return state
		}}
		t.Whole = n.whole
		t.Providers = map[string][]provider{}
		for _, module := range modules {
			if used := n.providers[module]; used != nil {
				t.Providers[module] = used
			}
			if module == r.Module {
				continue
			}
			t.Blocked = append(t.Blocked, target{Blocked: n.Result.Blocked}.blockedReasons(module)...)
			if n.whole && slices.Contains(n.Changed, module) {
				t.Early = append(t.Early, module)
			}
		}
		r.Targets[node] = t
		r.Part.Whole = r.Part.Whole && (n.whole || !t.changes(r.Module))
	}
}
