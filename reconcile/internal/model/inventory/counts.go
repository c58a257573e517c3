package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// allCountsSQL selects the value of [compose.Mesh.Counts].
const allCountsSQL = `(SELECT jsonb_object_agg(module, counts) FROM mesh.container_counts)`

// CountsSQL returns an expression for the [api.ContainerCounts] of the module in a qualified column or a parameter. It saves the
// scheduler a round trip.
func CountsSQL(module string) string {
	return `coalesce((SELECT cc.counts FROM mesh.container_counts cc WHERE cc.module = ` + module + `), '{}')`
}

// Counts returns the numbers of copies that operators have set for a module.
func Counts(ctx context.Context, q Queryer, module string) (counts api.ContainerCounts, _ error) {
	return store.Value[api.ContainerCounts](ctx, q, "read the container counts of "+module, `SELECT `+CountsSQL("$1"), module)
}

// AllCounts returns the [Counts] of the modules that have any.
func AllCounts(ctx context.Context, q Queryer) (counts map[string]api.ContainerCounts, _ error) {
	return store.Value[map[string]api.ContainerCounts](ctx, q, "list container counts", `SELECT `+allCountsSQL)
}

// SetCounts replaces a module's counts, without pushing or booking capacity.
func SetCounts(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, counts api.ContainerCounts) error {
	if err := lockModules(ctx, c, tx, module); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, `INSERT INTO mesh.container_counts VALUES ($1, $2) ON CONFLICT (module) DO UPDATE SET counts = $2`, module, counts)
	if err != nil {
		return fmt.Errorf("store the container counts of %s: %w", module, err)
	}
	return scheduleRecomposeByQuery(ctx, c, tx, `SELECT node FROM mesh.assignments WHERE module = $1`, module)
}

func forgetCounts(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the container counts of "+module, `DELETE FROM mesh.container_counts WHERE module = $1`, module)
}
