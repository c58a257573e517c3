package compose

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// sortResources sorts a module's resources in dependency order. Each resource follows those in its After list
// and the directories that contain it. Ties are broken by ID. If there is a cycle, cyclic lists the IDs that
// could not be ordered.
func sortResources(resources []schema.Resource) (ordered []schema.Resource, cyclic []string) {
	if len(resources) == 1 && len(resources[0].After) == 0 {
		return resources, nil
	}
	slices.SortFunc(resources, func(a, b schema.Resource) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	dependencies := map[string][]string{}
	for _, resource := range resources {
		dependencies[resource.ID] = append(dependencies[resource.ID], resource.After...)
		for _, other := range resources {
			if other.Type == schema.TypeDirectory && occupiesFilesystemPath(resource) && isInsideDirectory(path.Clean(resource.Path), path.Clean(other.Path)) {
				dependencies[resource.ID] = append(dependencies[resource.ID], other.ID)
			}
		}
	}
	present := map[string]bool{}
	for _, resource := range resources {
		present[resource.ID] = true
	}
	placed := map[string]bool{}
	ready := func(resource schema.Resource) bool {
		if placed[resource.ID] {
			return false
		}
		return !slices.ContainsFunc(dependencies[resource.ID], func(id string) bool { return present[id] && !placed[id] })
	}
	for len(ordered) < len(resources) {
		next := slices.IndexFunc(resources, ready)
		if next < 0 {
			for _, resource := range resources {
				if !placed[resource.ID] {
					cyclic = append(cyclic, resource.ID)
				}
			}
			return nil, cyclic
		}
		placed[resources[next].ID] = true
		ordered = append(ordered, resources[next])
	}
	return ordered, nil
}

// orderedResources returns the resources of all modules, with providers before their consumers.
//
// It also adjusts their dependencies (the After field). A container or service that uses the node's private
// address gains a dependency on the module that sets up the address, because it cannot bind the address
// earlier. Dependencies on resources that no longer exist are dropped; a module held at an old version may
// still list them.
func (c *composer) orderedResources() []schema.Resource {
	count := 0
	for _, group := range c.groups {
		count += len(group)
	}
	all := make([]schema.Resource, 0, count)
	var networkPrograms []string
	placed := make(map[string]bool, count)
	for _, module := range sortModules(c.modulesByPriority(), c.depends) {
		provides := false
		if len(c.usesPrivateAddress) > 0 {
			_, provides = c.input.Mesh.findProvision(module, c.input.Node, PrivateNetwork)
		}
		for _, resource := range c.groups[module] {
			program := resource.Type == schema.TypeContainer || resource.Type == schema.TypeService
			if program && c.usesPrivateAddress[resource.ID] {
				resource.After = slices.Sorted(slices.Values(slices.Concat(resource.After, networkPrograms)))
			}
			resource.After = slices.DeleteFunc(slices.Clone(resource.After), func(id string) bool {
				return !strings.HasPrefix(id, module+"/") && !placed[id]
			})
			if program && provides {
				networkPrograms = append(networkPrograms, resource.ID)
			}
			all, placed[resource.ID] = append(all, resource), true
		}
	}
	return all
}

// modulesByPriority lists production's modules, then those of named environments, then previews. The host starts
// updates in this order, so a preview that waits for an unhealthy container does not delay production.
func (c *composer) modulesByPriority() []string {
	return slices.SortedFunc(maps.Keys(c.groups), func(a, b string) int {
		return cmp.Or(cmp.Compare(c.input.Mesh.Scope(a), c.input.Mesh.Scope(b)), cmp.Compare(a, b)) // "" < "env.…" < "preview.…"
	})
}

// sortModules orders a node's modules: the foundation first, then each provider before its consumers.
// Dependency cycles are broken deterministically, by visiting modules in the given order.
func sortModules(modules []string, depends map[string][]string) []string {
	var ordered []string
	state := map[string]int{} // depth-first search state by module: 1 = being visited, 2 = added to the result
	var visit func(module string)
	visit = func(module string) {
		if state[module] != 0 {
			return
		}
		state[module] = 1
		providers := slices.Clone(depends[module])
		slices.Sort(providers)
		for _, provider := range providers {
			if slices.Contains(modules, provider) {
				visit(provider)
			}
		}
		state[module] = 2
		ordered = append(ordered, module)
	}
	if slices.Contains(modules, FoundationModule) {
		visit(FoundationModule)
	}
	for _, module := range modules {
		visit(module)
	}
	return ordered
}
