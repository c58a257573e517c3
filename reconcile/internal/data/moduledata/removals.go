package moduledata

import (
	"context"
	"maps"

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
