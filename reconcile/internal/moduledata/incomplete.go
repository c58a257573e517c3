package moduledata

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Incomplete lists the modules whose data a restore or move has yet to put in place. They must stay stopped.
type Incomplete []string

// ReadIncomplete returns the modules whose data is incomplete.
func ReadIncomplete(ctx context.Context, q extension.Queryer) (modules Incomplete, err error) {
	if err := q.QueryRow(ctx, `SELECT ARRAY(SELECT module FROM mesh.data_generations WHERE incomplete)`).Scan(&modules); err != nil {
		return nil, fmt.Errorf("list the modules whose data is incomplete: %w", err)
	}
	return modules, nil
}

// Check returns an error if the data of one of the modules is incomplete.
func (all Incomplete) Check(modules ...string) error {
	for _, module := range modules {
		if slices.Contains(all, module) {
			return &api.Error{
				Code: api.CodeBlocked, Message: "a restore or move has left the data of " + module + " incomplete",
				Remedy: fmt.Sprintf("run mesh backup restore %s, or accept the data as it is with mesh backup adopt %[1]s", module),
			}
		}
	}
	return nil
}

// SetIncomplete records whether a module's data is incomplete, and reports whether that is a change.
func SetIncomplete(ctx context.Context, tx pgx.Tx, module string, incomplete bool) (changed bool, err error) {
	sql := `UPDATE mesh.data_generations SET incomplete = false WHERE module = $1 AND incomplete`
	if incomplete {
		sql = `INSERT INTO mesh.data_generations AS g (module, incomplete) VALUES ($1, true)
ON CONFLICT (module) DO UPDATE SET incomplete = true WHERE NOT g.incomplete`
	}
	stored, err := tx.Exec(ctx, sql, module)
	if err != nil {
		return false, fmt.Errorf("record whether the data of %s is complete: %w", module, err)
	}
	return stored.RowsAffected() > 0, nil
}
