package builds

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// referencesSQL lists the manifests and artifacts that the installer built, and the toolchain images of the
// current manifests, which registry cleanup must keep.
// $1 is the requested_by value that identifies the installer's builds.
const referencesSQL = `
SELECT 'modules/' || module, digest, 'genesis', 'built by the installer' FROM mesh.builds WHERE requested_by = $1 AND module <> ''
UNION ALL SELECT '', artifacts::text, 'genesis', '' FROM mesh.builds WHERE requested_by = $1
UNION ALL SELECT '', digests::text, 'current', '' FROM mesh.toolchain_images`

// listRegistryReferences implements [extension.Extension.References].
func listRegistryReferences(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	return extension.QueryReferences(ctx, q, referencesSQL, inventory.OriginGenesis)
}

// OldestUnfinishedAge returns the time since the oldest unfinished build was requested, or 0 if there is none.
func OldestUnfinishedAge(ctx context.Context, q extension.Queryer) (age time.Duration, err error) {
	return store.Value[time.Duration](ctx, q, "find the oldest unfinished build",
		`SELECT coalesce(mesh.mesh_now() - min(requested_at), interval '0') FROM mesh.builds WHERE outcome = ''`)
}

// RecentReferences returns references to the n newest manifests of each module, and to their artifacts.
func RecentReferences(ctx context.Context, q extension.Queryer, n int) ([]extension.Reference, error) {
	references, err := extension.QueryReferences(ctx, q, `
WITH recent AS (
  SELECT digest, min(artifacts::text) AS artifacts,
    row_number() OVER (PARTITION BY module ORDER BY max(requested_at) DESC, digest) AS place
  FROM mesh.builds WHERE module <> '' AND digest <> '' GROUP BY module, digest
)
SELECT '', digest || coalesce(artifacts, ''), 'recent', '' FROM recent WHERE place <= $1`, n)
	if err != nil {
		return nil, fmt.Errorf("list recent builds: %w", err)
	}
	return references, nil
}
