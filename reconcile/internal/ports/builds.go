package ports

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Builds is the port of the builds extension.
type Builds interface {
	// SelectRepository returns the watched spelling of the requested URL. The default is the repository with the watched mesh.json, or else
	// the only one besides snapshots and Mesh's own.
	SelectRepository(ctx context.Context, q extension.Queryer, requested string) (string, error)
	// HeadSources returns the module.json files of a repository, if the catalogue has recorded the given commit as its head. Only a file
	// that owns its module's name has one.
	HeadSources(ctx context.Context, q extension.Queryer, url, commit string) (sources []refread.Source, isHead bool, err error)
	// CheckPromotion returns the reason why a module cannot take the artifacts of an environment's manifest, or nil.
	CheckPromotion(ctx context.Context, q extension.Queryer, module string, promotion api.Promotion) error
	// Promoted returns the environment of each module whose promotion lasts. See [api.ModuleStatus.PromotedFrom].
	Promoted(ctx context.Context, q extension.Queryer) (map[string]string, error)
	// RehearseRenames holds a predicted first build back, as recording the real one would if its commit removes modules that have data.
	RehearseRenames(ctx context.Context, tx pgx.Tx, next schema.Manifest, removed []string) error
	// TrustRules returns the keys that must have signed images.
	TrustRules(ctx context.Context, q extension.Queryer) ([]schema.MeshTrust, error)
	// Mirrors returns the mirrors of registries.
	Mirrors(ctx context.Context, q extension.Queryer) ([]schema.MeshMirror, error)
	// RegistryUsers returns the user of each stored login, by registry.
	RegistryUsers(ctx context.Context, q extension.Queryer) (map[string]string, error)
	// BuildSecretsSetBy returns the sorted names of the build secrets that the operator has set.
	BuildSecretsSetBy(ctx context.Context, q extension.Queryer, operator string) ([]string, error)
	// RepositorySecrets describes the repositories' credentials and webhook secrets. It fails until a catalogue has started.
	RepositorySecrets(ctx context.Context, q extension.Queryer) ([]RepositorySecret, error)
}

// BuildsOf returns the port of the builds extension.
func BuildsOf(c *extension.Context) Builds { return find[Builds](c, "builds") }

// RepositorySecret describes a secret without its value.
type RepositorySecret struct {
	URL     string    `json:"url"`
	Purpose string    `json:"purpose"`
	Kind    string    `json:"kind"`
	Given   time.Time `json:"given"`
}
