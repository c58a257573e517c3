package delivery

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// unchangedSQL selects the modules that no push has changed since the generation that the report r has seen. s is the node's state.
const unchangedSQL = `ARRAY(SELECT module FROM mesh.replicas WHERE node = r.node AND generation <= r.seen AND r.seen < s.pushed
  AND EXISTS (SELECT FROM mesh.declarations WHERE (node, epoch, generation) = (r.node, r.epoch, r.seen)))`

// Unchanged has, by node, the modules that the pushes since the node's last report have left alone.
type Unchanged map[string][]string

// ReadUnchanged returns the [Unchanged] modules of some nodes.
func ReadUnchanged(ctx context.Context, q inventory.Queryer, nodes []string) (unchanged Unchanged, err error) {
	return store.Value[Unchanged](ctx, q, "compare the pushes since the nodes' last reports", `
SELECT jsonb_object_agg(r.node, `+unchangedSQL+`) FROM mesh.reports r JOIN mesh.node_state s ON s.node = r.node
WHERE r.node = ANY($1)`, nodes)
}

// StillApplied reports whether a node has applied a module, and has yet to confirm only pushes of other modules.
func (u Unchanged) StillApplied(last Pushed, module string) bool {
	if last.Report.Seen == 0 || !slices.Contains(u[last.Node], module) {
		return false
	}
	outcome, _ := last.Report.ModuleOutcome(module, last.Report.Seen)
	return outcome == api.NodeApplied
}

// ownOutcomes returns a function that gives the host's result for the last pushed version of a module, or "" if there
// is none yet.
func (f nodeStatus) ownOutcomes() func(module string) string {
	if f.report.Seen == 0 || f.report.Applied == f.Pushed {
		return func(string) string { return "" }
	}
	outcomeOf := f.report.ModuleOutcomes(f.report.Seen)
	return func(module string) (outcome string) {
		if f.report.Seen == f.Pushed || slices.Contains(f.Unchanged, module) {
			outcome, _ = outcomeOf(module)
		}
		return outcome
	}
}
