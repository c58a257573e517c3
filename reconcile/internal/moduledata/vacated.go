package moduledata

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Vacancy is a node that a module's data has moved off.
type Vacancy struct {
	Module, Node string
	At           time.Time
	LaterUse     api.LaterUse
	HasDatabase  bool // a superseded database of the module is still there
}

// Vacate records that a module's files, or else one of its databases, have moved off a node.
func Vacate(ctx context.Context, tx pgx.Tx, module, node string, files bool) error {
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.vacated_nodes AS v (module, node, files) VALUES ($1, $2, $3)
ON CONFLICT (node, module) DO UPDATE SET files = v.files OR $3, later_use = $4,
  vacated_at = CASE WHEN v.later_use = $4 THEN v.vacated_at ELSE excluded.vacated_at END`, module, node, files, api.LaterUseUnknown)
	if err != nil {
		return fmt.Errorf("record that the data of %s has moved off %s: %w", module, node, err)
	}
	return nil
}

// ReturnFiles records that a module's files have moved to a node, which replaces any superseded ones there.
func ReturnFiles(ctx context.Context, tx pgx.Tx, module, node string) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.vacated_nodes SET files = false WHERE (module, node) = ($1, $2)`, module, node); err != nil {
		return fmt.Errorf("record that the files of %s have moved to %s: %w", module, node, err)
	}
	return nil
}

// Vacancies returns the vacancies of a node.
func Vacancies(ctx context.Context, q extension.Queryer, node string) ([]Vacancy, error) {
	rows, err := q.Query(ctx, `
SELECT module, node, vacated_at, later_use,
  EXISTS (SELECT FROM mesh.superseded_databases d WHERE d.module = v.module AND split_part(d.provider, '@', 2) = v.node)
FROM mesh.vacated_nodes v WHERE node = $1 ORDER BY module`, node)
	if err != nil {
		return nil, fmt.Errorf("list the data that has moved off %s: %w", node, err)
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[Vacancy])
}

// Save stores a change of LaterUse.
func (v Vacancy) Save(ctx context.Context, tx pgx.Tx) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.vacated_nodes SET later_use = $3 WHERE (module, node) = ($1, $2)`, v.Module, v.Node, v.LaterUse); err != nil {
		return fmt.Errorf("record whether %s has used its old copy of %s: %w", v.Node, v.Module, err)
	}
	return nil
}

// Forget deletes the record, once the node has no superseded copy.
func (v Vacancy) Forget(ctx context.Context, tx pgx.Tx) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.vacated_nodes WHERE (module, node) = ($1, $2)`, v.Module, v.Node); err != nil {
		return fmt.Errorf("forget the old copy of %s on %s: %w", v.Module, v.Node, err)
	}
	return nil
}
