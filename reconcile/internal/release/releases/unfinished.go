package releases

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// ReadUnfinished implements [delivery.Releaser].
func (s *service) ReadUnfinished(ctx context.Context, q inventory.Queryer) (delivery.Unfinished, error) {
	all, err := loadUnfinished(ctx, q, `module <> $1`, "")
	if err != nil {
		return delivery.Unfinished{}, err
	}
	last := map[string]*release{}
	unfinished := delivery.Unfinished{Targets: map[string]map[string]splice.State{}}
	for _, r := range all {
		if r.Counts != nil {
			unfinished.Scaled = append(unfinished.Scaled, r.Module)
		}
		if r.Kind != api.ReleaseScale {
			last[r.Module] = r
		}
	}
	for module, r := range last {
		if r.Kind != api.ReleaseDeploy || r.WithData || r.Failure != "" {
			continue
		}
		for node, t := range r.Targets {
			if !t.changes(module) {
				continue
			}
			if unfinished.Targets[node] == nil {
				unfinished.Targets[node] = map[string]splice.State{}
			}
			unfinished.Targets[node][module] = t.state()
		}
	}
	return unfinished, nil
}

// UnfinishedModules returns the sorted names of the modules that have a queued or running release.
func UnfinishedModules(ctx context.Context, q inventory.Queryer) (modules []string, _ error) {
	return store.Value[[]string](ctx, q, "list the modules with unfinished releases",
		`SELECT array_agg(DISTINCT module COLLATE "C" ORDER BY module COLLATE "C") FROM mesh.releases WHERE finished_at IS NULL AND module <> ''`)
}
