package builds

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
	"github.com/mesh-control/mesh/schema"
)

// port implements [ports.Builds].
type port struct{ builds *Builds }

func (p port) part() extension.Part { return extension.Driver[ports.Builds]("mesh/builds", "1", p) }

// TrustRules implements [ports.Builds].
func (port) TrustRules(ctx context.Context, q extension.Queryer) (rules []schema.MeshTrust, _ error) {
	return store.Value[[]schema.MeshTrust](ctx, q, "list the signers of images", `
SELECT jsonb_agg(e) FROM (SELECT prefix, array_agg(public_key ORDER BY fingerprint) AS keys FROM mesh.image_signers GROUP BY prefix) e`)
}

// Mirrors implements [ports.Builds].
func (port) Mirrors(ctx context.Context, q extension.Queryer) (mirrors []schema.MeshMirror, _ error) {
	return store.Value[[]schema.MeshMirror](ctx, q, "list the mirrors of registries",
		`SELECT jsonb_agg(e) FROM (SELECT host, mirror FROM mesh.registry_mirrors) e`)
}

// RegistryUsers implements [ports.Builds].
func (port) RegistryUsers(ctx context.Context, q extension.Queryer) (users map[string]string, _ error) {
	return store.Value[map[string]string](ctx, q, "list the logins of registries",
		`SELECT jsonb_object_agg(host, username) FROM mesh.registry_logins`)
}

// BuildSecretsSetBy implements [ports.Builds].
func (port) BuildSecretsSetBy(ctx context.Context, q extension.Queryer, operator string) (names []string, _ error) {
	return store.Value[[]string](ctx, q, "list the build secrets",
		`SELECT array_agg(DISTINCT name ORDER BY name) FROM mesh.build_secrets WHERE set_by = $1`, operator)
}

// RepositorySecrets implements [ports.Builds].
func (port) RepositorySecrets(ctx context.Context, q extension.Queryer) (all []ports.RepositorySecret, _ error) {
	return store.Value[[]ports.RepositorySecret](ctx, q, "list the secrets of repositories", `
SELECT jsonb_agg(e) FROM (
  SELECT url, purpose, kind, given_at AS given FROM catalogue.secrets JOIN catalogue.repositories r ON r.id = repository_id) e`)
}
