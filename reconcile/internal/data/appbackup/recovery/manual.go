package recovery

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
)

// NewManual returns the state of a recovery from a file. It is never started: an operator pushes the nodes, and restores or adopts
// the data. earlier is the recovery that the backup contains, and may be empty.
func NewManual(c *extension.Context, earlier *Progress) *Progress {
	r := &Progress{Manual: true, Started: c.Clock.Now().UTC(), Nodes: map[string]*recoveredNode{}, Modules: map[string]*recoveredModule{}}
	r.inheritUnfinished(earlier)
	return r
}

// MarkReplaced stops the modules whose data was on a node that now has an empty machine.
func (r *Progress) MarkReplaced(ctx context.Context, c *extension.Context, tx pgx.Tx, name string) error {
	r.Nodes[name] = &recoveredNode{}
	if err := r.markLost(ctx, c, tx, name); err != nil {
		return err
	}
	r.Nodes[name].set(api.StepDone, "has been replaced")
	return nil
}

// isPartOfMesh reports whether the mesh needs a module to bring the others back, so that it must run without its data too.
func isPartOfMesh(data *survey.Survey, module string) bool {
	return ownmodules.Has(module) || slices.ContainsFunc(data.Mesh.InUse, func(u compose.InUse) bool { return u.Module == module })
}

// CancelStopsOfComplete returns the modules that the next push starts, because they have all their data again.
func (r *Progress) CancelStopsOfComplete(ctx context.Context, c *extension.Context, tx pgx.Tx) (modules []string, _ error) {
	incomplete, err := inventory.IncompleteData(ctx, tx)
	if err != nil {
		return nil, err
	}
	holds, err := moduledata.Holds(ctx, tx)
	if err != nil {
		return nil, err
	}
	for _, module := range slices.Sorted(maps.Keys(r.Modules)) {
		if incomplete[module] != nil || holds[module].Run != "" {
			continue
		}
		if r.Modules[module].Start {
			if err := inventory.SetStopped(ctx, c, tx, module, false); err != nil {
				return nil, err
			}
			modules = append(modules, module)
		}
		delete(r.Modules, module)
	}
	return modules, nil
}
