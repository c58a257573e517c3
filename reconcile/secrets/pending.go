package secrets

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// PendingDatabase names a shared database that d connects the module to, although all its pushed
// replicas use another one. It returns "" if there is none.
func PendingDatabase(ctx context.Context, q extension.Queryer, d schema.Declaration, module string) (name string, err error) {
	credentials, _ := sealedLogins(d)
	err = q.QueryRow(ctx, `
SELECT coalesce(min(format('%s on %s@%s', l.database, l.provider, l.provider_node)), '') FROM mesh.logins l
WHERE l.consumer = $1 AND l.node = $2 AND l.credential_info = ANY($3) AND l.shared AND (
  SELECT bool_and((o.database, o.provider, o.provider_node) <> (l.database, l.provider, l.provider_node))
  FROM mesh.logins o JOIN mesh.pushed_logins p ON p.node = o.node
  WHERE (o.consumer, o.provision) = (l.consumer, l.provision) AND o.credential_info = ANY(p.credentials))`,
		module, d.Node, credentials).Scan(&name)
	if err != nil {
		return "", fmt.Errorf("compare the databases of the replicas of %s: %w", module, err)
	}
	return name, nil
}
