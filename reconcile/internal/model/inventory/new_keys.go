package inventory

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// NewKeysWork is the kind and key of the work item that gives modules new credentials after the mesh's keys were replaced.
const NewKeysWork = "keys.update"

// RequireRejoin gives the first node new keys, and makes every other node rejoin. It deletes the invitations, and the records of
// the machines' broker accounts.
func RequireRejoin(ctx context.Context, tx pgx.Tx, first api.NodeAddIn) error {
	updated, err := tx.Exec(ctx, `
WITH accounts AS (DELETE FROM mesh.accounts), invitations AS (DELETE FROM mesh.invitations),
others AS (UPDATE mesh.nodes SET awaits_rejoin = true WHERE name <> $1)
UPDATE mesh.nodes SET identity = $2, sealing_key = $3, fingerprint = $4, awaits_rejoin = false WHERE name = $1`,
		first.Name, first.Identity, first.SealingKey, pki.KeyFingerprint(first.SealingKey))
	if err != nil {
		return fmt.Errorf("replace the keys of node %s: %w", first.Name, err)
	}
	if updated.RowsAffected() == 0 {
		return api.NoNode(first.Name)
	}
	return nil
}

// AwaitingRejoin returns the sorted names of the nodes that still trust the replaced keys.
func AwaitingRejoin(ctx context.Context, q Queryer) (names []string, _ error) {
	return store.Value[[]string](ctx, q, "list the nodes that must rejoin",
		`SELECT ARRAY(SELECT name FROM mesh.nodes WHERE awaits_rejoin ORDER BY name)`)
}

func recordNewKeysTrusted(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	updated, err := tx.Exec(ctx, `UPDATE mesh.nodes SET awaits_rejoin = false WHERE name = $1 AND awaits_rejoin`, node)
	if err != nil {
		return fmt.Errorf("record that node %s has the new keys: %w", node, err)
	}
	if updated.RowsAffected() == 0 {
		return nil
	}
	return c.Work.Enqueue(ctx, tx, NewKeysWork, NewKeysWork, time.Time{})
}

// DeleteUnrecordedAccounts deletes at once the broker's accounts of hosts and builders that the database does not list.
func DeleteUnrecordedAccounts(ctx context.Context, q Queryer, admin bus.Admin) error {
	onBroker, err := admin.PasswordHashes(ctx)
	if err != nil {
		return err
	}
	var recorded map[string]bool
	if err := q.QueryRow(ctx, `SELECT jsonb_object_agg(name, true) FROM mesh.accounts`).Scan(&recorded); err != nil {
		return fmt.Errorf("read broker accounts from the database: %w", err)
	}
	for name := range onBroker {
		if !bus.IsMachine(name) || recorded[name] {
			continue
		}
		if err := admin.DeleteAccount(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
