package builds

import (
	"context"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// waitsForStaticServer reports whether a build is of a static site while the ingress module, which has the sites' web server,
// is being built.
func waitsForStaticServer(ctx context.Context, q inventory.Queryer, id string) (waits bool, _ error) {
	if build, err := ActiveBuild(ctx, q, schema.IngressModule); err != nil || build == "" || build == id {
		return false, err
	}
	return store.Value[bool](ctx, q, "check whether build "+id+" is of a static site", `
SELECT EXISTS (SELECT FROM mesh.builds b JOIN catalogue.sources s ON s.module = b.module AND s.holder, jsonb_each(s.document->'artifacts') artifact
  WHERE b.id = $1 AND artifact.value->>'language' = $2)`, id, buildrules.Static)
}
