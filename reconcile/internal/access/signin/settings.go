package signin

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
)

// Limits on the settings.
const (
	maxField  = 2048
	maxCA     = 256 << 10
	maxScopes = 32
)

// clientSecret is stored for every provider, and is empty for a public client.
var clientSecret = extension.Secret{Name: "oidc-client-secret"}

func readSettings(ctx context.Context, q extension.Queryer) (api.SignInSettings, error) {
	return scanSettings(q.QueryRow(ctx, `SELECT public_url, oidc FROM mesh.signin_settings`))
}

// lockSettings serialises changes of the settings with OIDC sign-ins, so that no session from a replaced
// provider is stored after the others were ended.
func lockSettings(ctx context.Context, tx pgx.Tx) (api.SignInSettings, error) {
	return scanSettings(tx.QueryRow(ctx, `
INSERT INTO mesh.signin_settings DEFAULT VALUES ON CONFLICT (singleton) DO UPDATE SET singleton = true RETURNING public_url, oidc`))
}

func scanSettings(row pgx.Row) (settings api.SignInSettings, err error) {
	if err := row.Scan(&settings.PublicURL, &settings.OIDC); err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return settings, fmt.Errorf("read the sign-in settings: %w", err)
	}
	return settings, nil
}

func storeSettings(ctx context.Context, tx pgx.Tx, settings api.SignInSettings) error {
	return store.Exec(ctx, tx, "store the sign-in settings",
		`UPDATE mesh.signin_settings SET public_url = $1, oidc = $2`, settings.PublicURL, settings.OIDC)
}

// Settings returns the dashboard's public URL and the OIDC provider. The dashboard offers OIDC sign-in if the
// provider is not nil. Behind a reverse proxy, the public URL is the origin of the dashboard's own requests.
func (s *Service) Settings(ctx context.Context) (api.SignInSettings, error) {
	return readSettings(ctx, s.host.Store)
}

// isSecure reports whether traffic to u is encrypted, or stays on one machine.
func isSecure(u *url.URL) bool {
	address, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" || (u.Scheme == "http" && (address.IsLoopback() || u.Hostname() == "localhost"))
}

// parseBaseURL parses a secure URL to which paths can be appended.
func parseBaseURL(field, text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if len(text) > maxField || err != nil || !isSecure(u) || u.Hostname() == "" || u.User != nil || strings.ContainsAny(text, "?#") {
		// The text is not repeated, because it may hold a password.
		return nil, &api.Error{
			Code: api.CodeInvalidInput, Message: field + " must be an https:// URL without credentials, query or fragment",
			Remedy: "for example https://host.example.com; http:// is accepted only for localhost",
		}
	}
	return u, nil
}

// parseOrigin returns text in the form of a browser's Origin header.
func parseOrigin(text string) (string, error) {
	u, err := parseBaseURL("the public URL", text)
	if err != nil {
		return "", err
	}
	if (u.Path != "" && u.Path != "/") || !hostPattern.MatchString(u.Host) {
		return "", &api.Error{
			Code: api.CodeInvalidInput, Message: "the public URL must have an ASCII host name and no path",
			Remedy: "give the dashboard a host name of its own, such as https://mesh.example.com",
		}
	}
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	return u.Scheme + "://" + strings.TrimSuffix(strings.ToLower(u.Host), defaultPort), nil
}

var (
	hostPattern  = regexp.MustCompile(`^([\w.-]+|\[[[:xdigit:]:.]+\])(:\d{1,5})?$`)
	scopePattern = regexp.MustCompile(`^[!#-\[\]-~]{1,256}$`) // RFC 6749, section 3.3
)

// setPublicURL requires an administrator, because every operator's sign-in links lead to the public URL.
func setPublicURL(ctx context.Context, c *extension.MethodContext, in api.SignInURLIn) (api.SignInSettings, error) {
	if err := iam.RequireAdministrator(ctx, c); err != nil {
		return api.SignInSettings{}, err
	}
	settings, err := lockSettings(ctx, c.Tx)
	if err != nil {
		return settings, err
	}
	settings.PublicURL = ""
	if in.URL != "" {
		if settings.PublicURL, err = parseOrigin(in.URL); err != nil {
			return settings, err
		}
	}
	return settings, storeSettings(ctx, c.Tx, settings)
}

// UpdatePublicURL replaces the dashboard's public URL with the result of update, which must be an origin or empty.
func UpdatePublicURL(ctx context.Context, tx pgx.Tx, update func(old string) string) error {
	settings, err := lockSettings(ctx, tx)
	if err != nil {
		return err
	}
	settings.PublicURL = update(settings.PublicURL)
	return storeSettings(ctx, tx, settings)
}

func validateProvider(in api.OIDCSetIn) error {
	if _, err := parseBaseURL("issuer", in.Issuer); err != nil {
		return err
	}
	switch {
	case in.ClientID == "":
		return errors.New("clientID is missing")
	case max(len(in.ClientID), len(in.ClientSecret), len(in.GroupsClaim)) > maxField:
		return fmt.Errorf("clientID, clientSecret and groupsClaim must each be at most %d bytes", maxField)
	case len(in.CA) > maxCA:
		return fmt.Errorf("ca must be at most %d KiB", maxCA>>10)
	case strings.Contains(in.CA, "PRIVATE KEY"):
		return errors.New("ca contains a private key: pass only certificates")
	case in.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(in.CA)):
		return errors.New("ca contains no PEM certificate")
	case len(in.Scopes) > maxScopes:
		return fmt.Errorf("scopes must have at most %d entries", maxScopes)
	}
	for i, scope := range in.Scopes {
		if !scopePattern.MatchString(scope) {
			return fmt.Errorf("scopes[%d] must be 1 to 256 ASCII characters, without spaces, quotes or backslashes", i)
		}
	}
	return nil
}

// setProvider requires an administrator, because a provider can claim any group for any user.
func setProvider(ctx context.Context, c *extension.MethodContext, in api.OIDCSetIn) (api.SignInSettings, error) {
	if err := iam.RequireAdministrator(ctx, c); err != nil {
		return api.SignInSettings{}, err
	}
	config := in.OIDCProvider
	discovered, err := discover(ctx, config) // before any lock is taken
	if err != nil {
		return api.SignInSettings{}, discoveryError(config.Issuer, err)
	}
	config.GroupsClaim = chooseGroupsClaim(config)
	if len(config.Scopes) == 0 {
		config.Scopes = discovered.defaultScopes()
	} else if !slices.Contains(config.Scopes, oidc.ScopeOpenID) {
		config.Scopes = append([]string{oidc.ScopeOpenID}, config.Scopes...)
	}
	if err := c.Secrets.Put(ctx, c.Tx, clientSecret, []byte(in.ClientSecret)); err != nil {
		return api.SignInSettings{}, err
	}
	return replaceProvider(ctx, c.Tx, &config)
}

func removeProvider(ctx context.Context, c *extension.MethodContext, _ api.None) (api.None, error) {
	if err := iam.RequireAdministrator(ctx, c); err != nil {
		return api.None{}, err
	}
	if err := c.Secrets.Delete(ctx, c.Tx, clientSecret); err != nil {
		return api.None{}, err
	}
	_, err := replaceProvider(ctx, c.Tx, nil)
	return api.None{}, err
}

// replaceProvider stores config, which is nil to remove the provider, and ends all OIDC sessions. The users
// remain operators, and so approvers, only if their stored groups still have the same source.
func replaceProvider(ctx context.Context, tx pgx.Tx, config *api.OIDCProvider) (api.SignInSettings, error) {
	settings, err := lockSettings(ctx, tx)
	if err != nil {
		return settings, err
	}
	old := settings.OIDC
	if old == nil && config == nil {
		return settings, errNoProvider
	}
	if old == nil || config == nil || old.Issuer != config.Issuer || old.ClientID != config.ClientID || old.GroupsClaim != config.GroupsClaim {
		if err := iam.RemoveAllMembers(ctx, tx); err != nil {
			return settings, err
		}
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.sessions WHERE method = $1`, api.SessionByOIDC); err != nil {
		return settings, fmt.Errorf("end the OIDC sessions: %w", err)
	}
	settings.OIDC = config
	return settings, storeSettings(ctx, tx, settings)
}
