package delivery

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/release/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// DeployedManifest returns the digest of the newest manifest of a module that a node runs. If it runs nowhere, that is
// the last one that ran, or "". A deleted module of the same name does not count.
func DeployedManifest(ctx context.Context, q inventory.Queryer, module string) (digest string, err error) {
	return store.Value[string](ctx, q, "look up the deployed manifest of module "+module, `
SELECT coalesce(
  (SELECT digest FROM mesh.manifest_documents WHERE module = $1 AND digest IN (
    SELECT body->'inventory'->$2::text->>$1::text FROM mesh.reports JOIN mesh.assignments a USING (node) WHERE a.module = $1)
   ORDER BY recorded_at DESC LIMIT 1),
  (SELECT digest FROM mesh.declarations JOIN mesh.manifest_documents m ON m.module = $1 AND digest = body->'modules'->>$1::text
   WHERE outcome = 'applied' AND pushed_at >= (SELECT first_recorded_at FROM mesh.manifests WHERE module = $1)
   ORDER BY pushed_at DESC, generation DESC LIMIT 1), '')`, module, schema.InventoryReleases)
}

// PushedVersions returns the version of each module in a node's last push, for [Delivery.ComposeDraft]. The first release did not
// record settings, so a module that it pushed has its present ones.
func PushedVersions(ctx context.Context, q inventory.Queryer, last splice.State) (map[string]splice.Version, error) {
	present, err := inventory.AssignmentsOf(ctx, q, last.Node)
	if err != nil {
		return nil, err
	}
	last.Assignments = slices.Concat(present, last.Assignments) // the last one of a module counts
	versions := map[string]splice.Version{}
	for module := range last.Modules {
		versions[module] = last.Version(module)
	}
	return versions, nil
}
