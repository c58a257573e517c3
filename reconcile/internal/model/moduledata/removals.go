package moduledata

import (
	"context"
	"maps"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// The values of [Hold.Kind] for a removal.
const (
	Removal = "removal"
	// UnfinishedRemoval belongs to no run. It lasts until another removal takes over, or an operator accepts the remaining data.
	UnfinishedRemoval = "unfinished removal"
)

// IsRemoval reports whether the hold is that of a running or unfinished removal.
func (h Hold) IsRemoval() bool { return h.Kind == Removal || h.Kind == UnfinishedRemoval }

// Removals returns the holds of removals, by module.
func Removals(ctx context.Context, q extension.Queryer) (map[string]Hold, error) {
	holds, err := Holds(ctx, q)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(holds, func(_ string, h Hold) bool { return !h.IsRemoval() })
	return holds, nil
}

// LeaveUnfinished turns the hold of a removal into an [UnfinishedRemoval].
func LeaveUnfinished(ctx context.Context, tx pgx.Tx, run string) error {
	return store.Exec(ctx, tx, "record that a removal is unfinished",
		`UPDATE mesh.module_holds SET kind = $2, run = 'after ' || run WHERE run = $1`, run, UnfinishedRemoval)
}

// RecordRemoval records that a module has been removed with its data, so that its name is free for another.
func RecordRemoval(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "record the removal of "+module,
		`INSERT INTO mesh.removed_data (module) VALUES ($1) ON CONFLICT DO NOTHING`, module)
}

// ForgetRemovalsSince undoes [RecordRemoval], for a module that returns as it was at a time.
func ForgetRemovalsSince(ctx context.Context, tx pgx.Tx, module string, since time.Time) error {
	return store.Exec(ctx, tx, "forget the removal of "+module,
		`DELETE FROM mesh.removed_data WHERE module = $1 AND removed_at >= $2`, module, since)
}

// RemovalTimes returns the times of [RecordRemoval], newest first.
func RemovalTimes(ctx context.Context, q extension.Queryer, module string) ([]time.Time, error) {
	return store.Value[[]time.Time](ctx, q, "list the removals of "+module,
		`SELECT ARRAY(SELECT removed_at FROM mesh.removed_data WHERE module = $1 ORDER BY 1 DESC)`, module)
}
