package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// DeployedManifests returns the distinct digests of a module's manifests in its nodes' last pushed declarations.
func DeployedManifests(ctx context.Context, q extension.Queryer, module string) (digests []string, _ error) {
	declared, err := declaredVersions(ctx, q, module)
	for _, version := range declared {
		digests = append(digests, version.Manifest)
	}
	return slices.Compact(slices.Sorted(slices.Values(digests))), err
}
