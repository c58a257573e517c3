package secrets

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

func migrations() []store.Migration {
	all := append(store.Embedded(migrationFiles, "secrets"), store.Migration{Name: "secrets/0616_adopt_credentials", Func: adoptCredentials})
	slices.SortFunc(all, func(a, b store.Migration) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// adoptCredentials records the logins and per-node databases of the credentials that release 0.1 has issued. It assumes that all
// were pushed. It is not an SQL file, because package inventory owns the table of databases.
func adoptCredentials(ctx context.Context, tx pgx.Tx) error {
	databases, err := store.Rows(ctx, tx, pgx.RowTo[compose.Database], "adopt the credentials of release 0.1", `
WITH adopted AS (
  INSERT INTO mesh.logins (consumer, node, provision, version, provider, provider_node, credential_info, request, owner, database, shared)
  SELECT consumer, node, provision, version, provider, provider_node, landing->>'info', request, consumer,
    CASE WHEN length(name) <= 63 THEN name ELSE left(name, 46) || '_' || left(encode(sha256(convert_to(name, 'UTF8')), 'hex'), 16) END, false
  FROM mesh.credentials c, concat(consumer, '_', node) AS name
  WHERE request IS NOT NULL AND NOT EXISTS (SELECT FROM mesh.logins l
    WHERE (c.consumer, c.node, c.provision, c.request) = (l.consumer, l.node, l.provision, l.request))
  ON CONFLICT (consumer, node, provision, version) DO UPDATE SET provider = excluded.provider, provider_node = excluded.provider_node,
    credential_info = excluded.credential_info, request = excluded.request, owner = excluded.owner, database = excluded.database,
    shared = false, made_at = excluded.made_at
  RETURNING node, provider_node, credential_info, request, consumer, provision, provider, database),
pushed AS (
  INSERT INTO mesh.pushed_logins AS p (node, credentials, in_use, grants)
  SELECT name, credentials, credentials, grants FROM mesh.nodes, LATERAL (SELECT
    ARRAY(SELECT credential_info FROM adopted WHERE node = name) AS credentials,
    ARRAY(SELECT request->>'info' FROM adopted WHERE provider_node = name) AS grants) AS infos
  WHERE credentials || grants <> '{}'
  ON CONFLICT (node) DO UPDATE
  SET credentials = p.credentials || excluded.credentials, in_use = p.in_use || excluded.in_use, grants = p.grants || excluded.grants)
SELECT jsonb_build_object('module', consumer, 'provision', provision, 'provider', provider, 'node', provider_node, 'name', database) FROM adopted`)
	if err != nil {
		return err
	}
	for _, database := range databases {
		if err := inventory.RecordDatabase(ctx, tx, database); err != nil {
			return err
		}
	}
	return nil
}
