// Package replicas answers questions about the modules in the nodes' last pushed declarations, without reading those.
//
// mesh.replicas has a row for each such module. A trigger of package delivery derives the rows from each declaration that is
// pushed, in the same statement. They are therefore current also after a controller of an earlier release has pushed.
package replicas

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/splice"
)

// Versions returns a module's last pushed version on each of its nodes.
func Versions(ctx context.Context, q extension.Queryer, module string) (byNode map[string]splice.Version, _ error) {
	err := q.QueryRow(ctx, `SELECT coalesce(jsonb_object_agg(node, version), '{}') FROM mesh.replicas WHERE module = $1`, module).Scan(&byNode)
	if err != nil {
		return nil, fmt.Errorf("list the replicas of %s: %w", module, err)
	}
	return byNode, nil
}

// grantsSQL selects the last pushed grants: the provider's node, and the consumer with its node.
const grantsSQL = `
SELECT node AS holder, split_part(login, '.', 2) AS consumer, split_part(login, '.', 3) AS node
FROM mesh.replicas, unnest(grants) id, split_part(id, '/grant.', 2) login WHERE grants IS NOT NULL`

// GrantHolders returns, by consumer, the nodes whose last declaration has one of its grants.
func GrantHolders(ctx context.Context, q extension.Queryer, consumers []string) (holders map[string][]string, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_object_agg(consumer, names) FROM (
  SELECT consumer, array_agg(DISTINCT holder) AS names FROM (`+grantsSQL+`) g WHERE consumer = ANY($1) GROUP BY consumer) grouped`,
		consumers).Scan(&holders)
	if err != nil {
		return nil, fmt.Errorf("list the nodes that hold grants: %w", err)
	}
	return holders, nil
}

// NodesWithLogins returns the nodes for which a provider has a login of a module. A failed first deploy leaves some.
func NodesWithLogins(ctx context.Context, q extension.Queryer, module string) (nodes []string, _ error) {
	err := q.QueryRow(ctx, `
SELECT ARRAY(SELECT name FROM mesh.nodes WHERE name IN (SELECT node FROM (`+grantsSQL+`) g WHERE consumer = $1) ORDER BY 1)`, module).Scan(&nodes)
	if err != nil {
		return nil, fmt.Errorf("list the logins of %s: %w", module, err)
	}
	return nodes, nil
}
