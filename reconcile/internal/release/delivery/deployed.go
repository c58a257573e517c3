package delivery

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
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

// PushedManifests returns the digests of a module's manifests in the nodes' last declarations. If there are none, as after
// a removal that kept the data, it returns the last one that ran. Other packages call it through [extension.Ports.Declarations].
func (*Delivery) PushedManifests(ctx context.Context, q extension.Queryer, module string) (digests []string, err error) {
	err = q.QueryRow(ctx, `
SELECT ARRAY(SELECT DISTINCT version->>'manifest' FROM mesh.replicas JOIN mesh.assignments USING (node, module) WHERE module = $1)`, module).Scan(&digests)
	if err != nil {
		return nil, fmt.Errorf("list the pushed manifests of %s: %w", module, err)
	}
	if len(digests) > 0 {
		return digests, nil
	}
	last, err := DeployedManifest(ctx, q, module)
	if last == "" {
		return nil, err
	}
	return []string{last}, nil
}

// ReadRunning returns the state that has the version of a module that a node runs. That is the last pushed state, or
// the last applied one if the host rolled the module back.
func ReadRunning(ctx context.Context, q inventory.Queryer, last Pushed, module string) (splice.State, error) {
	if outcome, _ := last.Outcome(module); outcome != api.NodeRolledBack {
		return last.State, nil
	}
	applied, err := store.Value[*splice.State](ctx, q, "read the version of module "+module+" that node "+last.Node+" last applied", `
SELECT (SELECT body || jsonb_build_object('assignments', coalesce(assignments, '[]')) FROM mesh.declarations
  WHERE node = $1 AND outcome = 'applied' AND body->'modules' ? $2 ORDER BY epoch DESC, generation DESC LIMIT 1)`, last.Node, module)
	if err != nil {
		return splice.State{}, err
	}
	return *cmp.Or(applied, &last.State), nil
}
