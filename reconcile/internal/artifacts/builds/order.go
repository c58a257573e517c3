package builds

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// assignedFirst returns the names of all modules in build order: those that a node is waiting for come before the
// unassigned ones, and each group is sorted by name.
func (index *moduleIndex) assignedFirst() []string {
	var assigned, unassigned []string
	for _, name := range index.sortedNames() {
		if len(index.modules[name].nodes) > 0 {
			assigned = append(assigned, name)
		} else {
			unassigned = append(unassigned, name)
		}
	}
	return slices.Concat(assigned, unassigned)
}

// yieldsToAssignedModule reports whether the build is of an unassigned module, and the job of an assigned one that was
// requested just before is still unpublished. Workers publish concurrently, which would otherwise lose the order. A job
// that cannot be published delays others for ten seconds at most.
func yieldsToAssignedModule(ctx context.Context, q inventory.Queryer, id string) (yields bool, err error) {
	return store.Value[bool](ctx, q, "look for builds that precede build "+id, `
SELECT EXISTS (
  SELECT FROM mesh.builds b JOIN mesh.builds earlier ON earlier.requested_at < b.requested_at
  WHERE b.id = $1 AND b.module NOT IN (SELECT module FROM mesh.assignments)
    AND earlier.requested_at > now() - interval '10 seconds' AND earlier.outcome = '' AND earlier.published_at IS NULL
    AND earlier.bases = '{}' AND earlier.module IN (SELECT module FROM mesh.assignments))`, id)
}
