package builds

import (
	"context"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// TrustRules returns the keys that must have signed images.
func TrustRules(ctx context.Context, q extension.Queryer) (rules []schema.MeshTrust, _ error) {
	return store.Value[[]schema.MeshTrust](ctx, q, "list the signers of images", `
SELECT jsonb_agg(e) FROM (SELECT prefix, array_agg(public_key ORDER BY fingerprint) AS keys FROM mesh.image_signers GROUP BY prefix) e`)
}

// Mirrors returns the mirrors of registries.
func Mirrors(ctx context.Context, q extension.Queryer) (mirrors []schema.MeshMirror, _ error) {
	return store.Value[[]schema.MeshMirror](ctx, q, "list the mirrors of registries",
		`SELECT jsonb_agg(e) FROM (SELECT host, mirror FROM mesh.registry_mirrors) e`)
}

// RegistryUsers returns the user of each stored login, by registry.
func RegistryUsers(ctx context.Context, q extension.Queryer) (users map[string]string, _ error) {
	return store.Value[map[string]string](ctx, q, "list the logins of registries",
		`SELECT jsonb_object_agg(host, username) FROM mesh.registry_logins`)
}

// BuildSecretsSetBy returns the sorted names of the build secrets that the operator has set.
func BuildSecretsSetBy(ctx context.Context, q extension.Queryer, operator string) (names []string, _ error) {
	return store.Value[[]string](ctx, q, "list the build secrets",
		`SELECT array_agg(DISTINCT name ORDER BY name) FROM mesh.build_secrets WHERE set_by = $1`, operator)
}

// RepositorySecret describes a secret without its value.
type RepositorySecret struct {
	URL     string    `json:"url"`
	Purpose string    `json:"purpose"`
	Kind    string    `json:"kind"`
	Given   time.Time `json:"given"`
}

// RepositorySecrets describes the repositories' credentials and webhook secrets. It fails until a catalogue has started.
func RepositorySecrets(ctx context.Context, q extension.Queryer) (all []RepositorySecret, _ error) {
	return store.Value[[]RepositorySecret](ctx, q, "list the secrets of repositories", `
SELECT jsonb_agg(e) FROM (
  SELECT url, purpose, kind, given_at AS given FROM catalogue.secrets JOIN catalogue.repositories r ON r.id = repository_id) e`)
}
