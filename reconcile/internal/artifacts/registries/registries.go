package registries

import (
	"context"
	"crypto/ed25519"
	"embed"
	"log/slog"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Config configures the registries extension.
type Config struct {
	Key     ed25519.PrivateKey // signs the tokens of every registry of the mesh
	Secrets *secrets.Secrets
	Log     *slog.Logger
}

// Registries manages the mesh's registries and copies content between them.
type Registries struct {
	config Config
}

// New creates the extension. It does no I/O.
func New(config Config) *Registries {
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	return &Registries{config: config}
}

// Extension returns the extension for the controller to register.
func (r *Registries) Extension() extension.Extension {
	type mc = extension.MethodContext
	return extension.Extension{
		Name:         "registries",
		Requires:     []string{"inventory", "secrets", "delivery"},
		Migrations:   store.Embedded(migrationFiles, "registries"),
		AfterRestore: deleteRegistryCopyRecords,
		SelfCheck: func(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
			revocations, err := checkRevocations(ctx, c)
			if err != nil {
				return nil, err
			}
			servers, err := r.checkServerVersions(ctx, c)
			return append(revocations, servers...), err
		},
		Reconcilers: []extension.Reconciler{
			{
				Name: inventory.RevocationWork, ShardBy: extension.ShardNone, Run: r.sendRevocations,
				Periodic: []extension.Periodic{{Key: inventory.RevocationWork, Every: revokeInterval}},
			},
			{Name: workCopy, ShardBy: extension.ShardNone, Run: r.runRegistryCopy},
			{Name: extension.FollowKind, ShardBy: extension.ShardNone, Run: r.copyPublishedModule},
		},
		API: func(*extension.Context) []extension.Method {
			return append(r.imageMappingAPIMethods(),
				extension.Handle(api.HostDownload, extension.Options{Open: true, LongPoll: true}, r.downloadHost),
				extension.Handle(api.RegistryIssue, extension.Options{
					Resources: extension.On("node", func(in api.NodeRef) string { return in.Node }),
				}, func(ctx context.Context, c *mc, in api.NodeRef) (api.Registry, error) {
					return r.issueCredentials(ctx, c.Context, c.Tx, in.Node)
				}),
				extension.Handle(api.RegistryCopyStart, extension.Options{}, func(ctx context.Context, c *mc, in api.RegistryCopyIn) (api.Registry, error) {
					return r.startCopy(ctx, c.Context, c.Tx, in)
				}),
				extension.Handle(api.RegistryList, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.RegistryListOut, error) {
					registries, err := listRegistries(ctx, c.Context, c.Tx)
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
