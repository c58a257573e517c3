package ports

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Inventory is the port of the inventory extension.
type Inventory interface {
	// GuardConditions keeps routes with conditions closed under a controller of release 0.5 or earlier, which knows only passwords. It
	// returns the IDs of the guards that need a hash, because such a controller reads one for each row.
	GuardConditions(ctx context.Context, tx pgx.Tx) (ids []string, _ error)
	// ModuleGrants returns the grants of all modules.
	ModuleGrants(ctx context.Context, q extension.Queryer) ([]schema.MeshGrant, error)
	// PathRules returns the kept and discarded paths of all modules.
	PathRules(ctx context.Context, q extension.Queryer) ([]schema.MeshPath, error)
	// Passwords returns the route passwords that operators have set. A version changes with the password at its index.
	Passwords(ctx context.Context, q extension.Queryer) (passwords []schema.MeshPassword, versions []string, _ error)
	// InvitedNodes returns the sorted nodes that can still join with an invitation from the operator.
	InvitedNodes(ctx context.Context, q extension.Queryer, operator string) ([]string, error)
	// DatabaseProvisions returns, by module, the provisions for which it has a database.
	DatabaseProvisions(ctx context.Context, q extension.Queryer) (map[string][]string, error)
}

// InventoryOf returns the port of the inventory extension.
func InventoryOf(c *extension.Context) Inventory { return find[Inventory](c, "inventory") }
