package delivery

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// silentSinceRestore explains why a node is not pushed.
const silentSinceRestore = "the node has not reported since the mesh was recovered, and may have newer data"

// aheadOfBackup reports whether the node has received pushes that the restored mesh has forgotten.
func (p Pushed) aheadOfBackup() bool {
	return p.Restored && recovery.RunningGeneration(p.Report) > p.Generation
}

// moduleThatLeft names a module or a database that those pushes have removed from the node, or "".
func (p Pushed) moduleThatLeft() string {
	if !p.aheadOfBackup() {
		return ""
	}
	reported := map[string]bool{}
	for _, status := range p.Report.Resources {
		reported[describeOwner(status.ID)] = true
	}
	for _, resource := range p.Resources {
		if module := describeOwner(resource.ID); !reported[module] && resource.Type != schema.TypeJob {
			return module
		}
	}
	return ""
}

// possibleMove returns why a node must not be pushed yet, if some of its data may be on a node that has not reported.
func (in pushInputs) possibleMove(last Pushed) *api.PlanWarning {
	module := last.moduleThatLeft()
	if module == "" || len(in.silent) == 0 {
		return nil
	}
	return &api.PlanWarning{
		Message: fmt.Sprintf("%s may have moved from here to %s, which has not reported since the mesh was recovered", module, in.silent[0]),
		Remedy:  "push again when it has, or if it is lost, run mesh node forget " + in.silent[0],
	}
}

func describeOwner(resourceID string) string {
	if grant, isGrant := schema.ParseGrantID(resourceID); isGrant {
		return "the database of " + grant.Consumer
	}
	return schema.ModuleOf(resourceID)
}

// runningAfterRestore returns a node's last pushed declaration as far as its report confirms it. The node may have applied
// later ones, which the backup lacks. Of the resources that they added, only the IDs and types are known.
func runningAfterRestore(pushed *schema.Declaration, report schema.Report) *schema.Declaration {
	running := compose.Empty(report.Node)
	if pushed != nil {
		running = *pushed
	}
	reported := map[string]schema.Resource{}
	for _, status := range report.Resources {
		reported[status.ID] = schema.Resource{ID: status.ID, Type: status.Type}
	}
	running.Resources = slices.DeleteFunc(slices.Clone(running.Resources), func(r schema.Resource) bool {
		_, runs := reported[r.ID]
		delete(reported, r.ID)
		return !runs && r.Type != schema.TypeJob // hosts do not report jobs
	})
	for _, id := range slices.Sorted(maps.Keys(reported)) {
		running.Resources = append(running.Resources, reported[id])
	}
	return &running
}

// markNodesBehind runs after a restore and marks nodes as needing a push. Each node must learn the new epoch,
// and may be running a declaration that is newer than the backup. Nodes that have never received a push are
// skipped.
func markNodesBehind(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	return store.Exec(ctx, tx, "drop the waiting pushes, and mark nodes as needing a push after the restore",
		`WITH dropped AS (DELETE FROM mesh.deferred_pushes) UPDATE mesh.node_state SET pushed_hash = '' WHERE pushed > 0`)
}
