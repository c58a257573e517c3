package delivery

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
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

// PushedManifests returns the digests of a module's manifests in the nodes' last declarations. If there are none, as after
// a removal that kept the data, it returns the last one that ran. Other packages call it through [extension.Ports.Declarations].
func (*Delivery) PushedManifests(ctx context.Context, q extension.Queryer, module string) (digests []string, err error) {
	err = q.QueryRow(ctx, `
SELECT ARRAY(SELECT DISTINCT manifest FROM mesh.node_parts p JOIN mesh.assignments a ON (a.node, a.module) = (p.node, p.name),
  LATERAL `+sentManifestSQL+` sent (manifest) WHERE (kind, name) = ('module', $1) AND manifest IS NOT NULL)`, module).Scan(&digests)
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

// SentManifest is a manifest in the last declarations of some nodes.
type SentManifest struct {
	Module, Digest string
	Nodes          []string
}

// SentManifests returns those of some modules, or of all for nil. One declaration is faster to read than each of its parts.
func SentManifests(ctx context.Context, q extension.Queryer, modules []string) ([]SentManifest, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[SentManifest], "list the deployed modules", `
SELECT module, manifest, array_agg(n.name) FROM mesh.nodes n,
  LATERAL (SELECT body->'modules' AS modules FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) d,
  jsonb_each_text(nullif(modules, 'null')) sent (module, manifest)
WHERE ($1::text[] IS NULL OR n.name IN (SELECT node FROM mesh.node_parts p WHERE kind = 'module' AND p.name = ANY($1)))
  AND ($1 IS NULL OR module = ANY($1))
GROUP BY module, manifest`, modules)
}
