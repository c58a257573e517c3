package secrets

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// SuppliedNames returns the names of the operator-supplied secrets on a node, keyed by module. It implements
// [extension.ModuleSecrets].
func (*Secrets) SuppliedNames(ctx context.Context, q extension.Queryer, node string) (map[string][]string, error) {
	rows, err := q.Query(ctx, `SELECT module, name FROM mesh.secrets WHERE node = $1 AND origin = 'given' ORDER BY module, name`, node)
	if err != nil {
		return nil, fmt.Errorf("list operator-supplied secrets on node %s: %w", node, err)
	}
	secrets := map[string][]string{}
	var module, name string
	_, err = pgx.ForEachRow(rows, []any{&module, &name}, func() error {
		secrets[module] = append(secrets[module], name)
		return nil
	})
	return secrets, err
}

// IssuingNodes returns the provider nodes from which the given modules on node got their credentials. It
// implements [extension.ModuleSecrets].
func (*Secrets) IssuingNodes(ctx context.Context, q extension.Queryer, node string, modules []string) ([]string, error) {
	nodes, err := store.Rows(ctx, q, pgx.RowTo[string], "list providers that issued credentials to modules on node "+node, `
SELECT DISTINCT provider_node FROM mesh.credentials WHERE node = $1 AND consumer = ANY($2) AND request IS NOT NULL`, node, modules)
	if err != nil {
		return nil, err
	}
	return withMembers(ctx, q, nodes)
}

// OwnSecretNames returns the sorted names of the secrets that are stored for a module.
func OwnSecretNames(ctx context.Context, tx pgx.Tx, module string) (names []string, err error) {
	return store.Value[[]string](ctx, tx, "list the secrets of module "+module, `
SELECT ARRAY(SELECT name FROM mesh.secrets WHERE module = $1 UNION SELECT name FROM mesh.shared_secrets WHERE module = $1
  UNION SELECT jsonb_object_keys(variables) FROM mesh.configs JOIN mesh.current_configs USING (owner, revision) WHERE owner = $1 ORDER BY 1)`, module)
}
