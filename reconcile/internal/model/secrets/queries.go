package secrets

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// GivenSecrets returns the secrets that were not generated. A version changes with the secret at its index.
func GivenSecrets(ctx context.Context, q extension.Queryer) (given []schema.MeshSecret, versions []string, _ error) {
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

// Variable describes a config variable without its value.
type Variable struct {
	Owner   string    `json:"owner"` // see compose.ConfigOwner
	Name    string    `json:"name"`
	Plain   bool      `json:"plain"`
	By      string    `json:"by"` // empty if a restore or an earlier release has set it
	Changed time.Time `json:"changed"`
}

// Variables describes the variables of all current configs.
func Variables(ctx context.Context, q extension.Queryer) (all []Variable, _ error) {
	return store.Value[[]Variable](ctx, q, "list the variables of configs", `
SELECT jsonb_agg(jsonb_build_object('owner', owner, 'name', key, 'plain', value ? 'plain', 'by', value->'by', 'changed', value->'changed'))
FROM mesh.configs JOIN mesh.current_configs USING (owner, revision), jsonb_each(variables)`)
}
