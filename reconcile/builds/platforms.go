package builds

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// nodePlatforms returns the platforms that the nodes report, sorted.
func nodePlatforms(ctx context.Context, q inventory.Queryer) ([]string, error) {
	var platforms []string
	err := q.QueryRow(ctx, `
SELECT array_agg(DISTINCT platform ORDER BY platform) FROM (SELECT body -> 'agent' ->> 'platform' AS platform FROM mesh.reports) AS reported
WHERE platform ~ '^[a-z0-9]+/[a-z0-9_]+$'`).Scan(&platforms)
	if err != nil {
		return nil, fmt.Errorf("list node platforms: %w", err)
	}
	return platforms, nil
}

// defaultUpstreamPlatforms returns the platforms, such as linux/amd64, for which the module's external images
// are copied into the mesh's registry. Nil means all. The result applies only to images that list no
// platforms in module.json.
//
// needsRebuild is true if a node now needs a platform that the last build did not copy.
func (m *moduleBuildState) defaultUpstreamPlatforms(nodePlatforms []string) (platforms []string, needsRebuild bool) {
	if m.document == nil {
		return nil, false
	}
	for name, artifact := range m.document.Artifacts {
		if artifact.Kind != schema.KindUpstream || len(artifact.Platforms) > 0 {
			continue
		}
		platforms = append(platforms, nodePlatforms...)
		built := m.artifacts[name]
		if built.Upstream == nil || built.Upstream.Reference != artifact.Reference || len(m.manifest.Moved) > 0 {
			continue
		}
		// Keep every platform that the mesh's copy of the upstream image already has. Dropping one would
		// change the copy's digest and restart the containers that use it.
		if built.Digest != built.Upstream.Digest {
			platforms = append(platforms, built.Platforms...)
			needsRebuild = needsRebuild || slices.ContainsFunc(nodePlatforms, func(p string) bool { return !slices.Contains(built.Platforms, p) })
		} else if m.lastBuildCopiedAllPlatforms() {
			return nil, false
		}
	}
	slices.Sort(platforms)
	return slices.Compact(platforms), needsRebuild
}

// lastBuildCopiedAllPlatforms reports whether the module's last build copied every platform variant, such as
// linux/arm64, of each upstream image. An image is ignored if module.json limits it to specific platforms.
func (m *moduleBuildState) lastBuildCopiedAllPlatforms() bool {
	for name, built := range m.artifacts {
		if built.Upstream != nil && built.Digest != built.Upstream.Digest && len(m.document.Artifacts[name].Platforms) == 0 {
			return false
		}
	}
	return true
}
