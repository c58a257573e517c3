package moduledata

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Supersede records that a module has left a database, which still exists.
func Supersede(ctx context.Context, tx pgx.Tx, d api.Database) error {
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.superseded_databases (module, provision, provider, name) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`,
		d.Module, d.Provision, d.Provider, d.Name)
	if err != nil {
		return fmt.Errorf("record that database %s on %s is superseded: %w", d.Name, d.Provider, err)
	}
	_, node, _ := strings.Cut(d.Provider, "@")
	return Vacate(ctx, tx, d.Module, node)
}

// ForgetSuperseded undoes [Supersede], for a database that has been deleted or is in use again.
func ForgetSuperseded(ctx context.Context, tx pgx.Tx, d api.Database) error {
	return store.Exec(ctx, tx, "forget the superseded database "+d.Name+" on "+d.Provider,
		`DELETE FROM mesh.superseded_databases WHERE (module, provision, provider, name) = ($1, $2, $3, $4)`,
		d.Module, d.Provision, d.Provider, d.Name)
}

// IsSuperseded reports whether a module has left a database.
func IsSuperseded(ctx context.Context, q extension.Queryer, d api.Database) (superseded bool, _ error) {
	return store.Value[bool](ctx, q, "check whether database "+d.Name+" on "+d.Provider+" is superseded",
		`SELECT EXISTS (SELECT FROM mesh.superseded_databases WHERE (module, provision, provider, name) = ($1, $2, $3, $4))`,
		d.Module, d.Provision, d.Provider, d.Name)
}

// Superseded returns the databases that modules have left, sorted by module.
func Superseded(ctx context.Context, q extension.Queryer) ([]api.Database, error) {
	rows, err := q.Query(ctx, `
SELECT d.module, provision, provider, name, superseded_at, coalesce(later_use, '')
FROM mesh.superseded_databases d LEFT JOIN mesh.vacated_nodes v ON (v.module, v.node) = (d.module, split_part(provider, '@', 2))
ORDER BY 1, 2, 3, 4`)
	if err != nil {
		return nil, fmt.Errorf("list superseded databases: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (d api.Database, err error) {
		err = row.Scan(&d.Module, &d.Provision, &d.Provider, &d.Name, &d.Superseded, &d.LaterUse)
		return d, err
	})
}
