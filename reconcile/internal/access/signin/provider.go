package signin

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/sync/singleflight"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

// Limits on each request to the provider.
const (
	providerTimeout     = 10 * time.Second
	maxProviderResponse = 1 << 20
)

// discoveryLifetime is how long a discovery document and the signing keys are cached. An unknown key is
// fetched at once.
const discoveryLifetime = 5 * time.Minute

// provider is an OIDC provider whose discovery document has been read.
type provider struct {
	*oidc.Provider
	client   *http.Client
	metadata struct {
		Scopes []string `json:"scopes_supported"`
		Keys   string   `json:"jwks_uri"`
	}
}

func discover(ctx context.Context, config api.OIDCProvider) (*provider, error) {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM([]byte(config.CA))
	// Sign-ins are rare, so idle connections are not worth keeping.
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	p := &provider{client: &http.Client{Transport: guardedTransport{transport}, Timeout: providerTimeout}}
	if p.Provider, err = oidc.NewProvider(oidc.ClientContext(ctx, p.client), config.Issuer); err != nil {
		return nil, err
	}
	if err := p.Claims(&p.metadata); err != nil {
		return nil, err
	}
	for _, endpoint := range []string{p.Endpoint().AuthURL, p.Endpoint().TokenURL, p.metadata.Keys} {
		if u, err := url.Parse(endpoint); err != nil || !isSecure(u) {
			return nil, fmt.Errorf("authorization_endpoint, token_endpoint and jwks_uri must be https:// URLs, got %q", endpoint)
		}
	}
	return p, nil
}

// defaultScopes includes groups only if the provider lists it: some need it, and others reject unknown scopes.
func (p *provider) defaultScopes() []string {
	scopes := []string{oidc.ScopeOpenID, oidc.ScopeProfile, oidc.ScopeEmail}
	if slices.Contains(p.metadata.Scopes, "groups") {
		scopes = append(scopes, "groups")
	}
	return scopes
}

// Google never sends groups. Its claim hd is the domain of the organisation that manages the account, whereas anyone can
// create an account with an address in any domain that delivers mail to them.
const (
	googleIssuer = "https://accounts.google.com"
	googleClaims = "email,hd"
)

func chooseGroupsClaim(config api.OIDCProvider) string {
	claim := cmp.Or(config.GroupsClaim, "groups")
	if claim == "groups" && config.Issuer == googleIssuer {
		return googleClaims
	}
	return claim
}

// discoveryError explains a failed discovery to the administrator who configures the provider.
func discoveryError(issuer string, err error) error {
	problem := &api.Error{
		Code: api.CodeInvalidInput, Message: fmt.Sprintf("read the OIDC discovery document of %s: %s", issuer, excerpt(err.Error())),
		Remedy: "check the issuer, and that the controller can reach it",
	}
	if mismatch, ok := errors.AsType[*oidc.IssuerMismatchError](err); ok {
		problem.Remedy = fmt.Sprintf("use the issuer exactly as the provider spells it: %q", excerpt(mismatch.Discovered))
		if strings.Contains(mismatch.Discovered, "{tenantid}") { // Entra ID's common and organizations
			template := strings.ReplaceAll(mismatch.Discovered, "{tenantid}", "TENANT_ID")
			problem.Remedy = "use the issuer of one tenant, with its directory (tenant) ID: " + excerpt(template)
		}
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		problem.Remedy = "pass the provider's CA certificate with --ca-file"
	}
	return problem
}

// excerpt shortens text that came from the provider or the browser, and makes it safe to store.
func excerpt(text string) string {
	const limit = 256
	if len(text) > limit {
		text = text[:limit] + "…"
	}
	return store.SanitizeText(text)
}

// guardedTransport refuses plain HTTP, also after a redirect, and limits the size of responses, which go-oidc
// reads whole.
type guardedTransport struct{ next http.RoundTripper }

func (t guardedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !isSecure(r.URL) {
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return nil, errors.New("refused to connect without TLS")
	}
	response, err := t.next.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxProviderResponse)
	}
	return response, err
}

// providerCache holds the result of the last discovery. Anyone can start a sign-in, and must not be able to
// flood the provider through the controller.
type providerCache struct {
	flights singleflight.Group

	mu       sync.Mutex
	key      string
	provider *provider
	expires  time.Time
}

func (c *providerCache) get(ctx context.Context, config api.OIDCProvider) (*provider, error) {
	key := config.Issuer + " " + config.CA
	c.mu.Lock()
	cached, fresh := c.provider, c.key == key && time.Now().Before(c.expires)
	c.mu.Unlock()
	if fresh {
		return cached, nil
	}
	result, err, _ := c.flights.Do(key, func() (any, error) {
		p, err := discover(context.WithoutCancel(ctx), config) // other requests may be waiting for the result
		if err == nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.key, c.provider, c.expires = key, p, time.Now().Add(discoveryLifetime)
		}
		return p, err
	})
	return result.(*provider), err
}
