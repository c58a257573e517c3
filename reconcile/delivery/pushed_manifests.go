package delivery

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/extension"
)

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
