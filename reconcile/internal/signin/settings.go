package signin

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func readSettings(ctx context.Context, q extension.Queryer) (settings api.SignInSettings, err error) {
	err = q.QueryRow(ctx, `SELECT public_url, oidc FROM mesh.signin_settings`).Scan(&settings.PublicURL, &settings.OIDC)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return settings, fmt.Errorf("read the sign-in settings: %w", err)
	}
	return settings, nil
}

// Settings returns the dashboard's public URL and the OIDC provider. The dashboard offers OIDC sign-in if the
// provider is not nil. Behind a reverse proxy, the public URL is the origin of the dashboard's own requests.
func (s *Service) Settings(ctx context.Context) (api.SignInSettings, error) {
	return readSettings(ctx, s.host.Store)
}
