package environments

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
)

// applyGate keeps a commit's code from being deployed without its entries in mesh.json. It compares the file at most once.
type applyGate struct {
	run       *extension.Run
	commits   map[string]string // the last that changed each module
	unapplied map[string]bool
}

func newApplyGate(run *extension.Run, sources []source) *applyGate {
	g := &applyGate{run: run, commits: map[string]string{}}
	for _, s := range sources {
		g.commits[s.Module] = s.Commit
	}
	return g
}

// check returns [state.ErrUnapplied] if the module must wait.
func (g *applyGate) check(ctx context.Context, module string) (err error) {
	if g.unapplied == nil {
		g.unapplied, err = state.Unapplied(ctx, g.run.Context, func(module, commit string) bool { return g.commits[module] == commit })
	}
	if err != nil {
		return err
	}
	if g.unapplied[module] {
		return state.ErrUnapplied
	}
	return nil
}

// wait returns the record of a deploy that the gate has refused. It raises an alert the first time. The number of failures makes mesh
// doctor report the wait at once, and keeps the time between two checks short.
func (g *applyGate) wait(ctx context.Context, module string, last attempt) (attempt, error) {
	waiting := attempt{revision: last.revision, failures: reportAfter, message: describe(state.ErrUnapplied)}
	if last.failures > 0 {
		return waiting, nil
	}
	return waiting, g.run.Tx(ctx, func(tx pgx.Tx) error {
		return g.run.Events.Publish(ctx, tx, extension.Event{
			Type: "release.held", Subject: extension.Resource{Type: "module", ID: module},
			Data: map[string]string{"message": state.ErrUnapplied.Message, "next": state.ErrUnapplied.Remedy},
		})
	})
}
