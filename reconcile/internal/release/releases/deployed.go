package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// labelledReleases is how many of a module's releases its log lines can be attributed to.
const labelledReleases = 500

// Generations returns, by node and oldest first, the generations with which a module's releases arrived.
func Generations(ctx context.Context, q extension.Queryer, module string) (map[string][]command.LogRelease, error) {
	all, err := store.Value[[]api.Release](ctx, q, "list the releases of "+module, `
SELECT jsonb_agg(status ORDER BY id) FROM (SELECT id, status FROM mesh.releases WHERE module = $1 ORDER BY id DESC LIMIT $2) r`,
		module, labelledReleases)
	if err != nil {
		return nil, err
	}
	byNode, before := map[string][]command.LogRelease{}, map[string]int64{}
	for _, r := range all {
		for _, s := range r.Steps {
			earlier := byNode[s.Node]
			switch {
			case s.Module != module || s.Generation == 0:
			case s.Kind == api.StepReplica:
				if len(earlier) > 0 {
					before[s.Node] = earlier[len(earlier)-1].Version
				}
				byNode[s.Node] = append(earlier, command.LogRelease{Generation: s.Generation, Version: r.Version})
			case s.Kind == api.StepRestore:
				byNode[s.Node] = append(earlier, command.LogRelease{Generation: s.Generation, Version: before[s.Node]})
			}
		}
	}
	return byNode, nil
}

// DeployedConfigs returns the distinct revisions of a module's config in its nodes' last pushed declarations.
func DeployedConfigs(ctx context.Context, q extension.Queryer, module string) (revisions []int, _ error) {
	declared, err := declaredVersions(ctx, q, module)
	for _, version := range declared {
		revisions = append(revisions, version.Config.Own)
	}
	return slices.Compact(slices.Sorted(slices.Values(revisions))), err
}
