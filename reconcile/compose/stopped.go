package compose

import (
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// WithoutWorkloads returns the resources that a stopped module keeps: all but its containers, services and scheduled
// jobs. Release jobs stay, so that a version deployed during the stop has been migrated when it starts.
func WithoutWorkloads(resources []schema.Resource) []schema.Resource {
	var kept []schema.Resource
	removed := map[string]bool{}
	for _, r := range resources {
		if isContainerOrService(r) || r.Schedule != "" {
			removed[r.ID] = true
		} else {
			kept = append(kept, r)
		}
	}
	for i := range kept {
		kept[i].After = slices.DeleteFunc(slices.Clone(kept[i].After), func(id string) bool { return removed[id] })
	}
	return kept
}
