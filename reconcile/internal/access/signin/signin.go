package signin

import (
	"context"
	"embed"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrations embed.FS

// The routes that the dashboard must serve for links and OIDC to work.
const (
	// LinkPath is the page of a sign-in link. The link's token is in the query parameter LinkParameter.
	LinkPath      = "/signin/link"
	LinkParameter = "token"
	// CallbackPath is where the OIDC provider sends the browser back to, with GET.
	CallbackPath = api.OIDCCallbackPath
)

// Service signs browsers in and out. It is usable once the controller has started its extension.
type Service struct {
	host      *extension.Context
	providers providerCache
	// known limits the attempts of browsers that have given the password before, and strangers those of all others.
	known, strangers limiter
}

// New returns a Service. The caller must register its [Service.Extension].
func New() *Service { return &Service{} }

// Extension returns the extension to register with the controller, after iam. OIDC also needs the Secrets port.
func (s *Service) Extension() extension.Extension {
	return extension.Extension{
		Name:       "signin",
		Requires:   []string{"iam"},
		Migrations: extension.Migrations(migrations, "signin"),
		API: func(c *extension.Context) []extension.Method {
			s.host = c
			return s.apiMethods()
		},
		AfterRestore: afterRestore,
		Prune:        pruneExpired,
		Catalog:      extension.Catalog{Actions: []string{api.SignInLink.Action}, ResourceTypes: []string{"session"}},
	}
}

func (s *Service) apiMethods() []extension.Method {
	return []extension.Method{
		extension.Handle(api.SignInLink, extension.Options{Own: true, Secret: true, Validate: extension.Valid(validateLink)}, createLink),
		extension.Handle(api.SignInInvite, extension.Options{
			Secret: true, Resources: extension.On("operator", func(in api.OperatorRef) string { return in.Name }),
		}, createInvitation),
		extension.Handle(api.SignInShow, extension.Options{}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.SignInSettings, error) {
			return readSettings(ctx, c.Tx)
		}),
		extension.Handle(api.SignInSetURL, extension.Options{}, setPublicURL),
		extension.Handle(api.OIDCSet, extension.Options{Validate: extension.Valid(validateProvider)}, setProvider),
		extension.Handle(api.OIDCRemove, extension.Options{}, removeProvider),
		extension.Handle(api.SessionList, extension.Options{}, listSessions),
		extension.Handle(api.SessionRevoke, extension.Options{
			Resources: extension.OnAll(revokedResources, "session", "operator"), Validate: extension.Valid(validateRevocation),
		}, revokeSessions),
	}
}

// afterRestore ends all sessions, because the backup may hold sessions that were since revoked and links
// that were since used.
func afterRestore(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	return EndAllSessions(ctx, tx)
}

// EndAllSessions signs every browser out, and revokes the unused links.
func EndAllSessions(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "delete all sessions and sign-in links", `WITH links AS (DELETE FROM mesh.signin_links) DELETE FROM mesh.sessions`)
}

func pruneExpired(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (more bool, err error) {
	for _, sql := range []string{
		`DELETE FROM mesh.signin_links WHERE token_sha256 IN (SELECT token_sha256 FROM mesh.signin_links WHERE expires <= mesh.mesh_now() LIMIT $1)`,
		`DELETE FROM mesh.sessions WHERE id IN (SELECT id FROM mesh.sessions WHERE expires <= mesh.mesh_now() LIMIT $1)`,
	} {
		pruned, err := tx.Exec(ctx, sql, limits.Batch)
		if err != nil {
			return false, fmt.Errorf("prune sessions and sign-in links: %w", err)
		}
		more = more || pruned.RowsAffected() == int64(limits.Batch)
	}
	return more, nil
}
