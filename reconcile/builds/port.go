package builds

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
	"github.com/mesh-control/mesh/schema"
)

// port implements [ports.Builds].
type port struct{ builds *Builds }

func (p port) part() extension.Part { return extension.Driver[ports.Builds]("mesh/builds", "1", p) }

// TrustRules implements [ports.Builds].
func (port) TrustRules(ctx context.Context, q extension.Queryer) (rules []schema.MeshTrust, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(e) FROM (SELECT prefix, array_agg(public_key ORDER BY fingerprint) AS keys FROM mesh.image_signers GROUP BY prefix) e`).Scan(&rules)
	if err != nil {
		return nil, fmt.Errorf("list the signers of images: %w", err)
	}
	return rules, nil
}

// Mirrors implements [ports.Builds].
func (port) Mirrors(ctx context.Context, q extension.Queryer) (mirrors []schema.MeshMirror, _ error) {
	err := q.QueryRow(ctx, `SELECT jsonb_agg(e) FROM (SELECT host, mirror FROM mesh.registry_mirrors) e`).Scan(&mirrors)
	if err != nil {
		return nil, fmt.Errorf("list the mirrors of registries: %w", err)
	}
	return mirrors, nil
}

// RegistryUsers implements [ports.Builds].
func (port) RegistryUsers(ctx context.Context, q extension.Queryer) (users map[string]string, _ error) {
	err := q.QueryRow(ctx, `SELECT jsonb_object_agg(host, username) FROM mesh.registry_logins`).Scan(&users)
	if err != nil {
		return nil, fmt.Errorf("list the logins of registries: %w", err)
	}
	return users, nil
}

// BuildSecretsSetBy implements [ports.Builds].
func (port) BuildSecretsSetBy(ctx context.Context, q extension.Queryer, operator string) (names []string, _ error) {
	err := q.QueryRow(ctx, `SELECT array_agg(DISTINCT name ORDER BY name) FROM mesh.build_secrets WHERE set_by = $1`, operator).Scan(&names)
	if err != nil {
		return nil, fmt.Errorf("list the build secrets: %w", err)
	}
	return names, nil
}

// RepositorySecrets implements [ports.Builds].
func (port) RepositorySecrets(ctx context.Context, q extension.Queryer) (all []ports.RepositorySecret, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(e) FROM (
  SELECT url, purpose, kind, given_at AS given FROM catalogue.secrets JOIN catalogue.repositories r ON r.id = repository_id) e`).Scan(&all)
	if err != nil {
		return nil, fmt.Errorf("list the secrets of repositories: %w", err)
	}
	return all, nil
}
