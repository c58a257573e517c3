package registries

import (
	"context"
	"crypto/ed25519"
	"embed"
	"log/slog"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/secrets"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Config of the extension.
type Config struct {
	Key     ed25519.PrivateKey // signs the tokens of every registry of the mesh
	Secrets *secrets.Secrets
	Log     *slog.Logger
}

// Registries is the extension's state.
type Registries struct {
	config Config
}

// New makes it; it talks to nobody.
func New(config Config) *Registries {
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	return &Registries{config: config}
}

// Extension is what the controller registers.
func (r *Registries) Extension() extension.Extension {
	type mc = extension.MethodContext
	return extension.Extension{
		Name:       "registries",
		Requires:   []string{"inventory", "secrets", "delivery"},
		Migrations: store.Embedded(migrationFiles, "registries"),
		Reconcilers: []extension.Reconciler{
			{Name: workCopy, ShardBy: extension.ShardNone, Run: r.copy},
			{Name: extension.FollowKind, ShardBy: extension.ShardNone, Run: r.follow},
		},
		API: func(*extension.Context) []extension.Method {
			return append(r.mappingMethods(),
				extension.Handle(api.RegistryIssue, extension.Options{
					Resources: extension.On("node", func(in api.NodeRef) string { return in.Node }),
				}, func(ctx context.Context, c *mc, in api.NodeRef) (api.Registry, error) {
					return r.issue(ctx, c.Context, c.Tx, in.Node)
				}),
				extension.Handle(api.RegistryCopyStart, extension.Options{}, func(ctx context.Context, c *mc, in api.RegistryCopyIn) (api.Registry, error) {
					return r.begin(ctx, c.Context, c.Tx, in)
				}),
				extension.Handle(api.RegistryList, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.RegistryListOut, error) {
					registries, err := list(ctx, c.Tx)
					return api.RegistryListOut{Registries: registries}, err
				}),
			)
		},
		Catalog: extension.Catalog{
			Actions:       []string{api.RegistryIssue.Action, api.RegistryCopyStart.Action, api.RegistryList.Action, api.ImageMap.Action},
			ResourceTypes: []string{"registry"},
		},
	}
}
