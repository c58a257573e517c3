package secrets

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
	"github.com/mesh-control/mesh/schema"
)

// port implements [ports.Secrets].
type port struct{ secrets *Secrets }

func (p port) part() extension.Part { return extension.Driver[ports.Secrets]("mesh/secrets", "1", p) }

// GivenSecrets implements [ports.Secrets].
func (port) GivenSecrets(ctx context.Context, q extension.Queryer) (given []schema.MeshSecret, versions []string, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(to_jsonb(e) - 'version'), array_agg(version::text) FROM (
  SELECT module, name, node, false AS previews, extract(epoch FROM made_at) AS version FROM mesh.secrets WHERE origin = 'given'
  UNION ALL SELECT split_part(module, ' ', 1), name, '', module LIKE '% previews', extract(epoch FROM max(made_at))
  FROM mesh.shared_secrets WHERE origin = 'given' GROUP BY module, name) e`).Scan(&given, &versions)
	if err != nil {
		return nil, nil, fmt.Errorf("list the given secrets: %w", err)
	}
	return given, versions, nil
}

// Variables implements [ports.Secrets].
func (port) Variables(ctx context.Context, q extension.Queryer) (all []ports.Variable, _ error) {
	return store.Value[[]ports.Variable](ctx, q, "list the variables of configs", `
SELECT jsonb_agg(jsonb_build_object('owner', owner, 'name', key, 'plain', value ? 'plain', 'by', value->'by', 'changed', value->'changed'))
FROM mesh.configs JOIN mesh.current_configs USING (owner, revision), jsonb_each(variables)`)
}
