package secrets

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// isCurrentSQL is true if login l is its consumer's newest.
const isCurrentSQL = `EXISTS (SELECT FROM mesh.credentials c
  WHERE (c.consumer, c.node, c.provision, c.request) = (l.consumer, l.node, l.provision, l.request))`

// isInUseSQL is true if the consumer of login l may be running with it.
const isInUseSQL = `EXISTS (SELECT FROM mesh.pushed_logins p WHERE p.node = l.node AND l.credential_info = ANY(p.in_use))`

// isGrantedSQL is true if the grant of login l is in the provider's last pushed declaration, or in that of any member.
const isGrantedSQL = `(EXISTS (SELECT FROM mesh.pushed_logins p WHERE p.node = l.provider_node AND l.request->>'info' = ANY(p.grants))
  OR l.provider_node = '*' AND EXISTS (SELECT FROM mesh.assignments m JOIN mesh.pushed_logins p USING (node)
    WHERE m.module = l.provider AND l.request->>'info' = ANY(p.grants)))`

// recordLogin copies the consumer's stored credential to mesh.logins.
func recordLogin(ctx context.Context, tx pgx.Tx, consumer, node, provision string, access compose.Access) error {
	return store.Exec(ctx, tx, "record the "+provision+" login of module "+consumer+" on node "+node, `
INSERT INTO mesh.logins (consumer, node, provision, version, provider, provider_node, credential_info, request, owner, database, shared)
SELECT consumer, node, provision, version, provider, provider_node, landing->>'info', request, $4, $5, $6
FROM mesh.credentials WHERE (consumer, node, provision) = ($1, $2, $3)
ON CONFLICT (consumer, node, provision, version) DO UPDATE SET provider = excluded.provider, provider_node = excluded.provider_node,
  credential_info = excluded.credential_info, request = excluded.request, owner = excluded.owner, database = excluded.database,
  shared = excluded.shared, made_at = excluded.made_at`, consumer, node, provision, access.Owner, access.Database, access.Create != "")
}

// lastLoginVersion returns the highest version that the consumer has had on the node, even if it has been
// unassigned since.
func lastLoginVersion(ctx context.Context, tx pgx.Tx, consumer, node, provision string) (version int, err error) {
	return store.Value[int](ctx, tx, "read the "+provision+" logins of module "+consumer+" on node "+node,
		`SELECT coalesce(max(version), 0) FROM mesh.logins WHERE (consumer, node, provision) = ($1, $2, $3)`,
		consumer, node, provision)
}

// grantsSQL selects the grants for the providers on the nodes whose names meet a condition: each assigned consumer's
// newest login, and the earlier ones that it may still be running with and that have not been revoked.
func grantsSQL(condition string) string {
	return `
SELECT DISTINCT ON (provider_node, provider, provision, consumer, node, serial)
  provider_node, provider, provision, consumer, node, request, CASE WHEN shared THEN version ELSE 0 END AS serial, ` + isCurrentSQL + ` AS newest
FROM mesh.logins l WHERE provider_node ` + condition + ` AND (` + isCurrentSQL + ` OR ` + isInUseSQL + ` AND ` + isGrantedSQL + `)
  AND EXISTS (SELECT FROM mesh.assignments a WHERE a.module = l.consumer AND a.node = l.node)
ORDER BY provider_node, provider, provision, consumer, node, serial, newest DESC, version DESC`
}

// collectGrants returns the rows of grantsSQL, keyed by the provider's node.
func collectGrants(rows pgx.Rows) (map[string][]compose.Grant, error) {
	byNode := map[string][]compose.Grant{}
	defer rows.Close()
	for rows.Next() {
		var node string
		var g compose.Grant
		var newest bool
		if err := rows.Scan(&node, &g.Provider, &g.Provision, &g.Consumer, &g.ConsumerNode, &g.Sealed, &g.Serial, &newest); err != nil {
			return nil, err
		}
		g.Replaced = !newest
		byNode[node] = append(byNode[node], g)
	}
	return byNode, rows.Err()
}

// pruneLogins deletes logins that are unused and were issued over 30 days ago.
func pruneLogins(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	deleted, err := tx.Exec(ctx, `
WITH copies AS (DELETE FROM mesh.member_grants g
  WHERE NOT EXISTS (SELECT FROM mesh.logins l WHERE l.provider_node = '*' AND l.request->>'info' = g.info))
DELETE FROM mesh.logins WHERE ctid IN (SELECT ctid FROM mesh.logins l
  WHERE made_at < mesh.mesh_now() - interval '30 days' AND NOT `+isCurrentSQL+` AND NOT `+isInUseSQL+` AND NOT `+isGrantedSQL+`
  LIMIT $1)`, limits.Batch)
	if err != nil {
		return false, fmt.Errorf("delete unused logins: %w", err)
	}
	return deleted.RowsAffected() == int64(limits.Batch), nil
}

// UsesSeveralDatabases reports whether the replicas of a module have different databases for one provision.
func UsesSeveralDatabases(ctx context.Context, q extension.Queryer, module string) (several bool, err error) {
	return store.Value[bool](ctx, q, "count the databases of module "+module, `
SELECT EXISTS (SELECT FROM mesh.logins l WHERE consumer = $1 AND `+isCurrentSQL+`
  GROUP BY provision HAVING count(DISTINCT (database, provider, provider_node)) > 1)`, module)
}
