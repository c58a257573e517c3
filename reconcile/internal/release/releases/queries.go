package releases

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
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
	declared, err := delivery.SentVersions(ctx, q, module)
	for _, version := range declared {
		revisions = append(revisions, version.Config.Own)
	}
	return slices.Compact(slices.Sorted(slices.Values(revisions))), err
}

// Summary describes a module's releases, for monitoring.
type Summary struct {
	Module        string
	Unfinished    int
	UnfinishedFor time.Duration // age of the oldest unfinished release
	Last          *api.Release  // the last finished release that was not overruled, without its steps; may be nil
}

// Summaries describes the modules that have releases. It omits a module that has had neither an assignment nor a
// release for a day, so that removed modules disappear.
func Summaries(ctx context.Context, q extension.Queryer) ([]Summary, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[Summary], "summarise releases", `
SELECT m.module, m.unfinished, coalesce(mesh.mesh_now() - m.oldest, '0'), (SELECT status - 'steps' FROM mesh.releases WHERE id = m.last)
FROM (
  SELECT module, count(*) FILTER (WHERE finished_at IS NULL) AS unfinished,
    min((status->>'created')::timestamptz) FILTER (WHERE finished_at IS NULL) AS oldest,
    max(id) FILTER (WHERE finished_at IS NOT NULL AND NOT status ? 'successor') AS last, max(finished_at) AS finished
  FROM mesh.releases WHERE module <> '' GROUP BY module) AS m
WHERE m.unfinished > 0 OR m.finished > mesh.mesh_now() - interval '1 day' OR m.module IN (SELECT module FROM mesh.assignments)`)
}

// TookEffect reports whether a release's version stays on the nodes. That is also so if the release failed after its last
// replica, and is assumed while it runs without a failure.
func TookEffect(ctx context.Context, q extension.Queryer, id int64) (bool, error) {
	status, err := loadStatus(ctx, q, id)
	if err != nil {
		return false, err
	}
	if status.State != api.ReleaseFailed {
		return status.State != api.ReleaseRolledBack && status.State != api.ReleaseRollingBack, nil
	}
	replaced := slices.ContainsFunc(status.Steps, func(s api.ReleaseStep) bool { return s.Kind == api.StepReplica && s.State == api.StepDone })
	restored := slices.ContainsFunc(status.Steps, func(s api.ReleaseStep) bool { return s.Kind == api.StepRestore })
	return replaced && !restored, nil
}

// DeployedManifests returns the distinct digests of a module's manifests in its nodes' last pushed declarations.
func DeployedManifests(ctx context.Context, q extension.Queryer, module string) (digests []string, _ error) {
	declared, err := delivery.SentVersions(ctx, q, module)
	for _, version := range declared {
		digests = append(digests, version.Manifest)
	}
	return slices.Compact(slices.Sorted(slices.Values(digests))), err
}

// UnfinishedModules returns the sorted names of the modules that have a queued or running release.
func UnfinishedModules(ctx context.Context, q inventory.Queryer) (modules []string, _ error) {
	return store.Value[[]string](ctx, q, "list the modules with unfinished releases",
		`SELECT array_agg(DISTINCT module COLLATE "C" ORDER BY module COLLATE "C") FROM mesh.releases WHERE finished_at IS NULL AND module <> ''`)
}
