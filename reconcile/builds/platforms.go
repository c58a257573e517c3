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

// defaultPlatforms decides which platforms a build copies of the upstream images that name none;
// nil means all. rebuild is true if the mesh's copy left out a platform that a node now has.
func (m *moduleFacts) defaultPlatforms(nodes []string) (platforms []string, rebuild bool) {
	if m.document == nil {
		return nil, false
	}
	for name, artifact := range m.document.Artifacts {
		if artifact.Kind != schema.KindUpstream || len(artifact.Platforms) > 0 {
			continue
		}
		platforms = append(platforms, nodes...)
		built := m.artifacts[name]
		if built.Upstream == nil || built.Upstream.Reference != artifact.Reference || len(m.manifest.Moved) > 0 {
			continue
		}
		// Dropping a platform from an unchanged image would change its digest and restart containers.
		if built.Digest != built.Upstream.Digest {
			platforms = append(platforms, built.Platforms...)
			rebuild = rebuild || slices.ContainsFunc(nodes, func(p string) bool { return !slices.Contains(built.Platforms, p) })
		} else if m.copiedAllPlatforms() {
			return nil, false
		}
	}
	slices.Sort(platforms)
	return slices.Compact(platforms), rebuild
}

// copiedAllPlatforms reports whether the last build left no platform out by default.
func (m *moduleFacts) copiedAllPlatforms() bool {
	for name, built := range m.artifacts {
		if built.Upstream != nil && built.Digest != built.Upstream.Digest && len(m.document.Artifacts[name].Platforms) == 0 {
			return false
		}
	}
	return true
}
