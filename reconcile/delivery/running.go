package delivery

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// ReadRunning returns the state that has the version of a module that a node runs. That is the last pushed state, or
// the last applied one if the host rolled the module back.
func ReadRunning(ctx context.Context, q inventory.Queryer, last Pushed, module string) (splice.State, error) {
	if outcome, _ := last.Outcome(module); outcome != api.NodeRolledBack {
		return last.State, nil
	}
	var applied splice.State
	err := q.QueryRow(ctx, `
SELECT body, coalesce(assignments, '[]') FROM mesh.declarations WHERE node = $1 AND outcome = 'applied' AND body->'modules' ? $2
ORDER BY epoch DESC, generation DESC LIMIT 1`, last.Node, module).Scan(&applied.Declaration, &applied.Assignments)
	if errors.Is(err, pgx.ErrNoRows) {
		return last.State, nil
	}
	if err != nil {
		return applied, fmt.Errorf("read the version of module %s that node %s last applied: %w", module, last.Node, err)
	}
	return applied, nil
}
