package inventory

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

// ForgetReplacedRegistry deletes the record of a node's registry unless it is in use. Unlike unassigning, it
// does not wait for nodes to stop pulling from it, so the caller must know that another serves the same content.
func ForgetReplacedRegistry(ctx context.Context, tx pgx.Tx, node string) error {
	return store.Exec(ctx, tx, fmt.Sprintf("delete the record of the registry on node %q", node),
		`DELETE FROM mesh.registries WHERE node = $1 AND NOT in_use`, node)
}

// ReportsRunning reports whether a node is not silent, and last reported the resource (MODULE/ID) as running.
func ReportsRunning(ctx context.Context, q Queryer, node, resource string) (running bool, err error) {
	return store.Value[bool](ctx, q, "read the last report of node "+node, `
SELECT EXISTS (SELECT FROM mesh.reports WHERE node = $1 AND received_at > mesh.mesh_now() - $2::interval AND body->'resources' @> $3)`,
		node, api.SilentAfter, []map[string]string{{"id": resource, "phase": "running"}})
}

// RetireFoundation records that a node no longer runs the installer's servers or the broker module. Its registry
// module takes the place of the installer's registry, so backups include it.
func RetireFoundation(ctx context.Context, tx pgx.Tx, node string) error {
	_, err := tx.Exec(ctx, `
WITH retired AS (DELETE FROM mesh.assignments WHERE node = $1 AND module = 'broker' AND origin = $2)
UPDATE mesh.assignments SET origin = CASE module WHEN $3 THEN $2 ELSE $4 END WHERE node = $1 AND module IN ($3, 'postgres') AND origin IN ($2, $4)`,
		node, OriginGenesis, RegistryModule, OriginHand)
	if err != nil {
		return fmt.Errorf("unassign the installer's servers from node %s: %w", node, err)
	}
	return errors.Join(PutFoundation(ctx, tx, node, nil), ForgetReplacedRegistry(ctx, tx, ""))
}

// CopyAccounts creates the accounts of all hosts and builders on a new broker, with their current passwords.
func CopyAccounts(ctx context.Context, q Queryer, admin bus.Admin) error {
	accounts, err := store.Rows(ctx, q, pgx.RowToStructByPos[accountRow], "read broker accounts from the database",
		`SELECT name, node, password_hash FROM mesh.accounts WHERE password_hash IS NOT NULL ORDER BY name`)
	if err != nil {
		return err
	}
	for _, account := range accounts {
		if err := admin.PutAccount(ctx, account.toBrokerAccount()); err != nil {
			return err
		}
	}
	return nil
}

// ReinstateNode prepares a node for a restore if it has been removed from the control plane, forgotten or replaced.
// It gives the node its original keys, and copies a member's controller, catalogue and registry.
func ReinstateNode(ctx context.Context, tx pgx.Tx, node api.NodeAddIn) error {
	fingerprint := pki.KeyFingerprint(node.SealingKey)
	_, err := tx.Exec(ctx, `
WITH replaced AS (UPDATE mesh.nodes SET identity = $2, sealing_key = $3, fingerprint = $4 WHERE name = $1 AND fingerprint <> $4 RETURNING name)
DELETE FROM mesh.assignments a USING replaced WHERE a.node = replaced.name AND a.module = 'builder'`, node.Name, node.Identity, node.SealingKey, fingerprint)
	if err == nil {
		err = PutNode(ctx, tx, node)
	}
	if err == nil {
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.assignments (module, node, settings, bindings, origin, pinned)
SELECT module, $1, settings, bindings, origin, pinned FROM mesh.assignments
WHERE module IN ('controller', 'catalogue', $2) AND node = (SELECT min(node) FROM mesh.assignments WHERE module = 'controller')
  AND NOT EXISTS (SELECT FROM mesh.assignments WHERE module = 'controller' AND node = $1)
ON CONFLICT DO NOTHING`, node.Name, RegistryModule)
	}
	if err != nil {
		return fmt.Errorf("return node %s to the control plane: %w", node.Name, err)
	}
	return nil
}

// ClearLostPin unpins an assignment unless it is pinned to one of the restored manifests.
func ClearLostPin(ctx context.Context, tx pgx.Tx, node, module string, restored []string) error {
	return store.Exec(ctx, tx, "unpin module "+module+" on node "+node, `
UPDATE mesh.assignments SET pinned = NULL, rolled_back = NULL WHERE node = $1 AND module = $2 AND pinned <> ALL($3)`, node, module, restored)
}

// RestartForCredentials makes the next push restart a node's controller, catalogue or registry, if it is assigned.
// They read their credentials only at startup, and a changed secret alone does not restart a container.
func RestartForCredentials(ctx context.Context, tx pgx.Tx, node, module string) error {
	return MergeSettings(ctx, tx, node, module, CredentialsChanged())
}

// CredentialsChanged returns the settings that [RestartForCredentials] stores.
func CredentialsChanged() map[string]string {
	return map[string]string{"credentials-changed": time.Now().UTC().Format(time.RFC3339Nano)}
}

// AssignmentsLocked reports whether another session of q's database has called [LockAssignments].
func AssignmentsLocked(ctx context.Context, q Queryer) (locked bool, err error) {
	err = q.QueryRow(ctx, `SELECT NOT pg_try_advisory_xact_lock(hashtext('mesh.assignments'))`).Scan(&locked)
	return locked, err
}
