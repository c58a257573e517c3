// Package replicas answers questions about the modules in the nodes' last pushed declarations, without reading those.
//
// mesh.replicas has a row for each such module. A trigger of package delivery derives the rows from each declaration that is
// pushed, in the same statement. They are therefore current also after a controller of an earlier release has pushed.
package replicas

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
)

// Versions returns a module's last pushed version on each of its nodes.
func Versions(ctx context.Context, q extension.Queryer, module string) (byNode map[string]splice.Version, _ error) {
	return store.Value[map[string]splice.Version](ctx, q, "list the replicas of "+module,
		`SELECT coalesce(jsonb_object_agg(node, version), '{}') FROM mesh.replicas WHERE module = $1`, module)
}

// grantsSQL selects the last pushed grants: the provider's node, and the consumer with its node.
const grantsSQL = `
SELECT node AS holder, split_part(login, '.', 2) AS consumer, split_part(login, '.', 3) AS node
FROM mesh.replicas, unnest(grants) id, split_part(id, '/grant.', 2) login WHERE grants IS NOT NULL`

// GrantHolders returns, by consumer, the nodes whose last declaration has one of its grants.
func GrantHolders(ctx context.Context, q extension.Queryer, consumers []string) (holders map[string][]string, _ error) {
	return store.Value[map[string][]string](ctx, q, "list the nodes that hold grants", `
SELECT jsonb_object_agg(consumer, names) FROM (
  SELECT consumer, array_agg(DISTINCT holder) AS names FROM (`+grantsSQL+`) g WHERE consumer = ANY($1) GROUP BY consumer) grouped`,
		consumers)
}

// NodesWithLogins returns the nodes for which a provider has a login of a module. A failed first deploy leaves some.
func NodesWithLogins(ctx context.Context, q extension.Queryer, module string) (nodes []string, _ error) {
	return store.Value[[]string](ctx, q, "list the logins of "+module, `
SELECT ARRAY(SELECT name FROM mesh.nodes WHERE name IN (SELECT node FROM (`+grantsSQL+`) g WHERE consumer = $1) ORDER BY 1)`, module)
}
