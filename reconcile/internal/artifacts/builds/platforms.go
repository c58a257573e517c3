package builds

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// nodePlatforms returns the platforms of the mesh's nodes. Those with a builder come first, and ties go to the
// oldest node, so that adding a node does not change which is first.
func nodePlatforms(ctx context.Context, q inventory.Queryer) ([]string, error) {
	return store.Value[[]string](ctx, q, "list node platforms", `
SELECT ARRAY(
  SELECT n.platform FROM mesh.nodes n LEFT JOIN mesh.builders b ON b.node = n.name WHERE n.platform <> ''
  GROUP BY n.platform ORDER BY count(b.node) = 0, min(n.number), n.platform)`)
}

// addTargetsToIndex determines the platforms to build each module for, and those that its manifest lacks.
func addTargetsToIndex(ctx context.Context, q inventory.Queryer, index *moduleIndex) (err error) {
	if index.platforms, err = nodePlatforms(ctx, q); err != nil {
		return err
	}
	assigned := map[string][]string{}
	if len(index.platforms) > 1 {
		if assigned, err = assignedPlatforms(ctx, q, index.only); err != nil {
			return err
		}
	}
	for name, m := range index.modules {
		if len(index.platforms) == 1 && len(m.nodes) > 0 {
			assigned[name] = index.platforms
		}
		m.setTargets(index.platforms, assigned[name])
	}
	return nil
}

// assignedPlatforms returns the sorted platforms of each module's nodes. A nil list of modules means all.
func assignedPlatforms(ctx context.Context, q inventory.Queryer, modules []string) (map[string][]string, error) {
	rows, err := q.Query(ctx, `
SELECT a.module, n.platform FROM mesh.assignments a JOIN mesh.nodes n ON n.name = a.node
WHERE n.platform <> '' AND ($1::text[] IS NULL OR a.module = ANY($1)) GROUP BY 1, 2 ORDER BY 2`, modules)
	assigned := map[string][]string{}
	if err == nil {
		var module, platform string
		_, err = pgx.ForEachRow(rows, []any{&module, &platform}, func() error {
			assigned[module] = append(assigned[module], platform)
			return nil
		})
	}
	if err != nil {
		return nil, fmt.Errorf("list the platforms of each module's nodes: %w", err)
	}
	return assigned, nil
}

// setTargets sets the module's targets from the platforms of the mesh's nodes and of those it is assigned to.
//
// A platform does not make the module behind if a successful build has already required it. That build found an
// artifact that rules it out, and so would the next.
func (m *moduleBuildState) setTargets(mesh, assigned []string) {
	lacking := slices.DeleteFunc(slices.Clone(assigned), m.runsOn)
	if len(mesh) < 2 && len(lacking) == 0 {
		return
	}
	required := assigned
	if len(required) == 0 {
		required = []string{mesh[max(slices.IndexFunc(mesh, m.runsOn), 0)]}
	}
	m.targets = &schema.Targets{Required: required, Optional: without(mesh, required)}
	if m.manifest != nil {
		m.manifest.Needed = without(lacking, m.lastTargets)
	}
}

// runsOn reports whether the module's current manifest, if any, supports a platform.
func (m *moduleBuildState) runsOn(platform string) bool {
	return schema.ArtifactsRunOn(m.artifacts, platform)
}

func without(platforms, omit []string) []string {
	return slices.DeleteFunc(slices.Clone(platforms), func(p string) bool { return slices.Contains(omit, p) })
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
		isOwnTag := func(tag catalogue.Moved) bool { return tag.Reference == artifact.Reference }
		if built.Upstream == nil || built.Upstream.Reference != artifact.Reference || slices.ContainsFunc(m.manifest.Moved, isOwnTag) {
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
