// Package testidp runs an OpenID Connect provider on loopback for tests. Like a real provider, it checks the
// client's secret, the redirect URI and PKCE, and accepts each code once. It signs in [Provider.User] without a
// login page.
package testidp

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"golang.org/x/oauth2"
)

// The client that is registered with every provider.
const (
	ClientID     = "mesh"
	ClientSecret = "the-client-secret"
)

// Claims are the claims of an ID token or a user info response.
type Claims map[string]any

// Provider is a running provider. Change its fields only between sign-ins.
type Provider struct {
	*httptest.Server
	CA string // PEM certificate that clients must trust

	User       Claims            // added to each ID token, replacing the standard claims of the same name
	UserInfo   Claims            // if nil, the user info has only the subject
	SigningKey *ecdsa.PrivateKey // replace it to sign tokens with a key that is not published
	Override   http.HandlerFunc  // if set, handles every request instead

	requests sync.Map // the query of each authorisation request, by its unused code
}

// New starts a provider, which runs until the test ends.
func New(t testing.TB) *Provider {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	p := &Provider{SigningKey: key}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", p.serveDiscovery)
	mux.HandleFunc("GET /auth", p.serveAuthorization)
	mux.HandleFunc("POST /token", p.serveToken)
	mux.HandleFunc("GET /userinfo", p.serveUserInfo)
	mux.Handle("GET /keys", &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: key.Public(), KeyID: "key", Algorithm: oidc.ES256}}})
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.Override != nil {
			p.Override(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	p.Config.ErrorLog = log.New(io.Discard, "", 0) // tests provoke failed handshakes
	p.StartTLS()
	t.Cleanup(p.Close)
	p.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw}))
	return p
}

func writeJSON(w http.ResponseWriter, status int, value Claims) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value)
}

func (p *Provider) serveDiscovery(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, Claims{
		"issuer": p.URL, "authorization_endpoint": p.URL + "/auth", "token_endpoint": p.URL + "/token", "jwks_uri": p.URL + "/keys",
		"userinfo_endpoint": p.URL + "/userinfo", "scopes_supported": []string{"openid", "profile", "email", "groups"},
		"id_token_signing_alg_values_supported": []string{oidc.ES256},
	})
}

func (p *Provider) serveAuthorization(w http.ResponseWriter, r *http.Request) {
	query, code := r.URL.Query(), rand.Text()
	if query.Get("client_id") != ClientID || query.Get("response_type") != "code" || query.Get("code_challenge_method") != "S256" {
		http.Error(w, "unknown client, or not the code flow with PKCE", http.StatusBadRequest)
		return
	}
	p.requests.Store(code, query)
	//nolint:gosec // tests use any redirect URI, without registering it
	http.Redirect(w, r, query.Get("redirect_uri")+"?"+url.Values{"code": {code}, "state": {query.Get("state")}}.Encode(), http.StatusFound)
}

func (p *Provider) serveToken(w http.ResponseWriter, r *http.Request) {
	id, secret, ok := r.BasicAuth()
	if !ok {
		id, secret = r.FormValue("client_id"), r.FormValue("client_secret")
	}
	if id != ClientID || secret != ClientSecret {
		writeJSON(w, http.StatusUnauthorized, Claims{"error": "invalid_client"})
		return
	}
	stored, _ := p.requests.LoadAndDelete(r.FormValue("code"))
	request, _ := stored.(url.Values)
	if request.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) ||
		request.Get("redirect_uri") != r.FormValue("redirect_uri") {
		writeJSON(w, http.StatusBadRequest, Claims{"error": "invalid_grant"})
		return
	}
	claims := Claims{"iss": p.URL, "aud": ClientID, "exp": time.Now().Add(time.Hour).Unix(), "nonce": request.Get("nonce")}
	maps.Copy(claims, p.User)
	text, err := json.Marshal(claims)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	writeJSON(w, http.StatusOK, Claims{
		"access_token": rand.Text(), "token_type": "Bearer", "id_token": oidctest.SignIDToken(p.SigningKey, "key", oidc.ES256, string(text)),
	})
}

func (p *Provider) serveUserInfo(w http.ResponseWriter, _ *http.Request) {
	info := Claims{"sub": p.User["sub"]}
	maps.Copy(info, p.UserInfo)
	writeJSON(w, http.StatusOK, info)
}
