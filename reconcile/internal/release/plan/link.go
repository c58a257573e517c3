package plan

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// link finds the modules of a push that must go together, or one after another.
func (d *divider) link() {
	partners := d.findPartners()
	users := d.findUsers()
	d.addReplacements(users)
	waits := graph{}
	for module, r := range d.Releases {
		waits[module] = slices.Concat(r.Part.Providers, partners[module])
	}
	for _, move := range d.Moves {
		for consumer := range move.Consumers {
			if d.Releases[move.Provider] != nil && d.Releases[consumer] != nil {
				partners.add(move.Provider, consumer)
				partners.add(consumer, move.Provider)
			}
		}
	}
	for module, r := range d.Releases {
		r.Part.Partners = slices.DeleteFunc(partners.reachable(module), func(other string) bool { return other == module })
		r.Part.Awaits = waits.withoutCycles(module, r.Part.Providers)
		r.Part.Users = users.withoutCycles(module, users[module])
	}
}

// findPartners links the modules between which a port, path or claim passes on a node, and marks their targets there.
func (d *divider) findPartners() graph {
	partners := graph{}
	for i, n := range d.admitted {
		node := n.Result.Node
		if d.Push.Whole[node] {
			continue
		}
		order := i + 1
		if slices.Contains(d.Unreachable, node) {
			order += len(d.admitted)
		}
		link := func(module, other string) {
			partners.add(module, other)
			t := d.Releases[module].Targets[node]
			t.JointOrder = order
			d.Releases[module].Targets[node] = t
		}
		for _, taker := range n.Changed {
			for _, holder := range holdersOf(taker, n.Changed, n.Last.Set, n.Next, d.Manifests) {
				link(taker, holder)
				link(holder, taker)
			}
		}
	}
	return partners
}

// holdersOf returns the other changed modules whose present version has a port, path or claim that a module's next version needs.
func holdersOf(module string, changed []string, last, next parts.Set, manifests map[string]schema.Manifest) []string {
	claims := slices.DeleteFunc(slices.Clone(manifests[next.Manifest(module)].Claims), func(c schema.Claim) bool {
		return slices.Contains(manifests[last.Manifest(module)].Claims, c)
	})
	conflicts := claimsMore(last, next, module) && len(FindConflicts(last, last.WithModule(next, module), module)) > 0
	if len(claims) == 0 && !conflicts {
		return nil
	}
	var holders []string
	for _, other := range changed {
		releases := func(c schema.Claim) bool {
			return slices.Contains(manifests[last.Manifest(other)].Claims, c) && !slices.Contains(manifests[next.Manifest(other)].Claims, c)
		}
		both := slices.Concat(last.ResourcesOf(other), next.ResourcesOf(module))
		if other != module && (slices.ContainsFunc(claims, releases) || len(compose.Conflicts(both, module)) > 0) {
			holders = append(holders, other)
		}
	}
	return holders
}

// findUsers links each provider that loses a replica to the changed modules whose present version may use that replica.
func (d *divider) findUsers() graph {
	users := graph{}
	for _, n := range d.admitted {
		for _, module := range n.Changed {
			if n.Next.Has(module) {
				continue
			}
			for _, provision := range d.Manifests[n.Last.Manifest(module)].Provides {
				for _, other := range d.admitted {
					if other.Result.Node == n.Result.Node || provision.Scope == "mesh" {
						users.add(module, other.changedConsumers(provision.Name, d.Manifests)...)
					}
				}
			}
		}
	}
	return users
}

// addReplacements links each module that loses a replica to the new one that has its place in the repository, as after a rename.
func (d *divider) addReplacements(users graph) {
	type place struct{ repository, environment, path string }
	placeOf := func(digest string) place {
		source := d.Manifests[digest].Source
		return place{source.Repository, source.Environment, source.Path}
	}
	added := map[place][]string{}
	removed := map[string]place{}
	for _, n := range d.admitted {
		last := n.Last
		next := n.Next
		for _, module := range n.Changed {
			switch {
			case !last.Has(module):
				added[placeOf(next.Manifest(module))] = append(added[placeOf(next.Manifest(module))], module)
			case !next.Has(module):
				removed[module] = placeOf(last.Manifest(module))
			}
		}
	}
	for module, at := range removed {
		users.add(module, slices.DeleteFunc(slices.Clone(added[at]), func(other string) bool { return other == module })...)
	}
}

// changedConsumers returns the changed modules whose present version requires a provision.
func (n Reviewed) changedConsumers(provision string, manifests map[string]schema.Manifest) []string {
	return slices.DeleteFunc(slices.Clone(n.Changed), func(module string) bool {
		m := manifests[n.Last.Manifest(module)]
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
