package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// linkParts finds the modules of a push that must go together, or one after another.
func (d *division) linkParts(ctx context.Context, q extension.Queryer) error {
	if len(d.parts) == 1 {
		return nil
	}
	manifests, err := inventory.Documents(ctx, q, d.changedManifests())
	if err != nil {
		return err
	}
	unreachable, err := nodehealth.Unreachable(ctx, q)
	if err != nil {
		return err
	}
	partners := d.findPartners(manifests, unreachable)
	users := d.findUsers(manifests)
	d.addReplacements(users, manifests)
	waits := graph{}
	for module, r := range d.parts {
		waits[module] = slices.Concat(r.Part.Providers, partners[module])
	}
	moves, err := delivery.ReadAddressMoves(ctx, q)
	if err != nil {
		return err
	}
	for _, move := range moves {
		for consumer := range move.Consumers {
			if d.parts[move.Provider] != nil && d.parts[consumer] != nil {
				partners.add(move.Provider, consumer)
				partners.add(consumer, move.Provider)
			}
		}
	}
	for module, r := range d.parts {
		r.Part.Partners = slices.DeleteFunc(partners.reachable(module), func(other string) bool { return other == module })
		r.Part.Awaits = waits.withoutCycles(module, r.Part.Providers)
		r.Part.Users = users.withoutCycles(module, users[module])
	}
	return nil
}

// findPartners links the modules between which a port, path or claim passes on a node, and marks their targets there.
func (d *division) findPartners(manifests map[string]schema.Manifest, unreachable []string) graph {
	partners := graph{}
	for i, node := range sortedKeys(d.nodes) {
		n := d.nodes[node]
		if n.whole {
			continue
		}
		order := i + 1
		if slices.Contains(unreachable, node) {
			order += len(d.nodes)
		}
		link := func(module, other string) {
			partners.add(module, other)
			t := d.parts[module].Targets[node]
			t.JointOrder = order
			d.parts[module].Targets[node] = t
		}
		last, next := n.Last.State.Expand(), n.Next.Expand()
		for _, taker := range n.Changed {
			for _, holder := range holdersOf(taker, n.Changed, last, next, manifests) {
				link(taker, holder)
				link(holder, taker)
			}
		}
	}
	return partners
}

// holdersOf returns the other changed modules whose present version has a port, path or claim that a module's next version needs.
func holdersOf(module string, changed []string, last, next splice.State, manifests map[string]schema.Manifest) []string {
	claims := slices.DeleteFunc(slices.Clone(manifests[next.Modules[module]].Claims), func(c schema.Claim) bool {
		return slices.Contains(manifests[last.Modules[module]].Claims, c)
	})
	conflicts := claimsMore(last, next.ResourcesOf(module)) && len(findConflicts(last, last.WithModule(next, module), module)) > 0
	if len(claims) == 0 && !conflicts {
		return nil
	}
	var holders []string
	for _, other := range changed {
		releases := func(c schema.Claim) bool {
			return slices.Contains(manifests[last.Modules[other]].Claims, c) && !slices.Contains(manifests[next.Modules[other]].Claims, c)
		}
		both := slices.Concat(last.ResourcesOf(other), next.ResourcesOf(module))
		if other != module && (slices.ContainsFunc(claims, releases) || len(compose.Conflicts(both, module)) > 0) {
			holders = append(holders, other)
		}
	}
	return holders
}

// findUsers links each provider that loses a replica to the changed modules whose present version may use that replica.
func (d *division) findUsers(manifests map[string]schema.Manifest) graph {
	users := graph{}
	for _, n := range d.nodes {
		for _, module := range n.Changed {
			if n.Next.Outline.Has(module) {
				continue
			}
			for _, provision := range manifests[n.Last.State.Outline.Modules[module]].Provides {
				for _, other := range d.nodes {
					if other == n || provision.Scope == "mesh" {
						users.add(module, other.changedConsumers(provision.Name, manifests)...)
					}
				}
			}
		}
	}
	return users
}

// addReplacements links each module that loses a replica to the new one that has its place in the repository, as after a rename.
func (d *division) addReplacements(users graph, manifests map[string]schema.Manifest) {
	type place struct{ repository, environment, path string }
	placeOf := func(digest string) place {
		source := manifests[digest].Source
		return place{source.Repository, source.Environment, source.Path}
	}
	added := map[place][]string{}
	removed := map[string]place{}
	for _, n := range d.nodes {
		last, next := n.Last.State.Outline, n.Next.Outline
		for _, module := range n.Changed {
			switch {
			case !last.Has(module):
				added[placeOf(next.Modules[module])] = append(added[placeOf(next.Modules[module])], module)
			case !next.Has(module):
				removed[module] = placeOf(last.Modules[module])
			}
		}
	}
	for module, at := range removed {
		users.add(module, slices.DeleteFunc(slices.Clone(added[at]), func(other string) bool { return other == module })...)
	}
}

// changedConsumers returns the changed modules whose present version requires a provision.
func (n *nodeChange) changedConsumers(provision string, manifests map[string]schema.Manifest) []string {
	return slices.DeleteFunc(slices.Clone(n.Changed), func(module string) bool {
		m := manifests[n.Last.State.Outline.Modules[module]]
		return !slices.ContainsFunc(schema.Requirements(m.Requires, m.Resources), func(r schema.Requirement) bool { return r.Name == provision })
	})
}

// graph maps a module to those that it waits for.
type graph map[string][]string

func (g graph) add(from string, to ...string) { g[from] = distinct(append(g[from], to...)) }

// reachable returns the sorted modules that start waits for, directly or not, and start itself.
func (g graph) reachable(start string) []string {
	seen := map[string]bool{}
	for queue := []string{start}; len(queue) > 0; queue = queue[1:] {
		if !seen[queue[0]] {
			seen[queue[0]] = true
			queue = append(queue, g[queue[0]]...)
		}
	}
	return sortedKeys(seen)
}

// withoutCycles returns the candidates that do not wait for module.
func (g graph) withoutCycles(module string, candidates []string) []string {
	return slices.DeleteFunc(slices.Clone(candidates), func(other string) bool { return slices.Contains(g.reachable(other), module) })
}
