package ports

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// Inventory is the port of the inventory extension.
type Inventory interface {
	// GuardConditions keeps routes with conditions closed under a controller of release 0.5 or earlier, which knows only passwords. It
	// returns the IDs of the guards that need a hash, because such a controller reads one for each row.
	GuardConditions(ctx context.Context, tx pgx.Tx) (ids []string, _ error)
}

// InventoryOf returns the port of the inventory extension.
func InventoryOf(c *extension.Context) Inventory { return find[Inventory](c, "inventory") }
