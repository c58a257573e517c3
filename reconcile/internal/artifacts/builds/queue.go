package builds

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// LocateInQueue sets [api.Build.Queue] in the builds that are queued. It names only the modules within scope.
func LocateInQueue(ctx context.Context, q extension.Queryer, scope extension.Scope, builds []*api.Build) error {
	if !slices.ContainsFunc(builds, func(b *api.Build) bool { return b.State == stateQueued }) {
		return nil
	}
	rows, err := q.Query(ctx, `SELECT id, module, started_at IS NOT NULL FROM mesh.builds WHERE outcome = '' ORDER BY requested_at, id`)
	if err != nil {
		return fmt.Errorf("read the build queue: %w", err)
	}
	var queue api.BuildQueue
	queued, positions := 0, map[string]int{}
	var id, module string
	var started bool
	_, err = pgx.ForEachRow(rows, []any{&id, &module, &started}, func() error {
		if !started {
			queued++
			positions[id] = queued
			return nil
		}
		queue.Running++
		if module != "" && scope.Module(module) {
			queue.Modules = append(queue.Modules, module)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the build queue: %w", err)
	}
	for _, build := range builds {
		if position, waits := positions[build.ID]; waits && build.State == stateQueued {
			build.Queue = &api.BuildQueue{Position: position, Running: queue.Running, Modules: queue.Modules}
		}
	}
	return nil
}

func pointersTo(builds []api.Build) []*api.Build {
	pointers := make([]*api.Build, len(builds))
	for i := range builds {
		pointers[i] = &builds[i]
	}
	return pointers
}
