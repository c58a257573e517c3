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
	indexes := make(map[string][]int, len(modules)) // a resource is too large to copy more than once
	for i := range resources {
		module := schema.ModuleOf(resources[i].ID)
		indexes[module] = append(indexes[module], i)
	}
	all := make([]schema.Resource, 0, len(resources))
	placed := make(map[string]bool, len(resources))
	for _, module := range modules {
		first := len(all)
		for _, i := range indexes[module] {
			all = append(all, resources[i])
		}
		group := all[first:]
		if slices.ContainsFunc(group, func(r schema.Resource) bool { return strings.Contains(r.ID, grantPrefix) }) {
			if sorted, cyclic := sortResources(group); cyclic == nil {
				copy(group, sorted)
			}
		}
		absent := func(id string) bool { return schema.ModuleOf(id) != module && !placed[id] }
		for i := range group {
			group[i].After = slices.DeleteFunc(slices.Clone(group[i].After), absent)
			placed[group[i].ID] = true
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
	indexed := m.Indexed().index
	m.Assignments = assignments
	m.index = indexed.withAssignments(m)
	return m
}
