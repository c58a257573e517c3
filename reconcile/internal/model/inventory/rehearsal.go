package inventory

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// KeepOnlyNode makes a restored database that of a rehearsal on one machine. The other nodes get no broker account, and nothing
// waits for them. The records of their data stay, so no module starts without it.
func KeepOnlyNode(ctx context.Context, tx pgx.Tx, node string) error {
	if err := store.Exec(ctx, tx, "forget the other nodes", `DELETE FROM mesh.nodes WHERE name <> $1`, node); err != nil {
		return err
	}
	// Clients would learn that address, and fail over to production, which has the same CA.
	return store.Exec(ctx, tx, "forget production's public address", `UPDATE mesh.nodes SET public_address = ''`)
}

// checkAdmitsNodes refuses in a rehearsal, to which a node of production would otherwise be lost.
func checkAdmitsNodes(ctx context.Context, q Queryer) error {
	rehearsal, err := extension.IsRehearsal(ctx, q)
	if err != nil {
		return err
	}
	if rehearsal {
		return extension.RehearsalError("admits no other node")
	}
	return nil
}
