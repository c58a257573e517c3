package compose

import (
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Arrange sorts resources taken from several declarations as [Compose] would, and drops dependencies on
// resources that are absent. modules must list the module of every resource once, in the wanted order.
func Arrange(resources []schema.Resource, modules []string) []schema.Resource {
	groups := map[string][]schema.Resource{}
	for _, resource := range resources {
		module := schema.ModuleOf(resource.ID)
		groups[module] = append(groups[module], resource)
	}
	all, placed := []schema.Resource{}, map[string]bool{}
	for _, module := range modules {
		group := groups[module]
		if slices.ContainsFunc(group, func(r schema.Resource) bool { return strings.Contains(r.ID, grantPrefix) }) {
			if sorted, cyclic := sortResources(group); cyclic == nil {
				group = sorted
			}
		}
		for _, resource := range group {
			absent := func(id string) bool { return schema.ModuleOf(id) != module && !placed[id] }
			resource.After = slices.DeleteFunc(slices.Clone(resource.After), absent)
			all, placed[resource.ID] = append(all, resource), true
		}
	}
	return all
}

// Conflicts reports the paths and ports of a module that other resources in the list also use.
func Conflicts(resources []schema.Resource, module string) []api.Blocked {
	var owners pathAndPortOwners
	var own []schema.Resource
	for _, resource := range resources {
		if owner := schema.ModuleOf(resource.ID); owner == module {
			own = append(own, resource)
		} else {
			owners.addResource(owner, resource)
		}
	}
	return owners.findConflicts(module, own)
}

// WithAssignments returns a copy of m with other assignments.
func (m Mesh) WithAssignments(assignments []Assignment) Mesh {
	m.Assignments, m.index = assignments, nil
	return m.Indexed()
}
