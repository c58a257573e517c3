package registry_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/registry/server"
	"github.com/mesh-control/mesh/schema"
)

func pushTextBlob(t *testing.T, client *registry.Client, repository, text string) error {
	t.Helper()
	return client.PushBlob(t.Context(), repository, schema.Digest([]byte(text)), int64(len(text)), func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(text)), nil
	})
}

func httpStatusFromError(err error) int {
	if status, ok := errors.AsType[*registry.StatusError](err); ok {
		return status.Status
	}
	return 0
}

func TestTokenPermissions(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		if err := pushTextBlob(t, store.Client(t), "modules/db", "hidden"); err != nil {
			t.Fatal(err)
		}
		clientWith := func(pattern string, actions ...string) *registry.Client {
			config := store.Config()
			config.Token = store.Token(pattern, actions...)
			return registrytest.Client(t, config)
		}
		hidden := schema.Digest([]byte("hidden"))
		push, pull, both := clientWith("modules/*", "push"), clientWith("modules/*", "pull"), clientWith("modules/web", "push", "pull")

		if store.Process != nil { // Distribution 2.8 also requires pull permission to push
			if err := pushTextBlob(t, push, "modules/web", "text"); httpStatusFromError(err) != http.StatusForbidden {
				t.Errorf("push-only token: error = %v, want 403", err)
			}
			push = clientWith("modules/db", "push")
			if err := pushTextBlob(t, both, "modules/web", "text"); err != nil {
				t.Errorf("token could not push: %v", err)
			}
		} else if err := pushTextBlob(t, push, "modules/web", "text"); err != nil {
			t.Errorf("push-only token could not push: %v", err)
		}
		if _, _, err := push.Blob(t.Context(), "modules/web", schema.Digest([]byte("text"))); httpStatusFromError(err) != http.StatusForbidden {
			t.Errorf("push-only token pulled: %v", err)
		}
		body, _, err := pull.Blob(t.Context(), "modules/web", schema.Digest([]byte("text")))
		if err != nil {
			t.Fatalf("pull-only token could not pull: %v", err)
		}
		_ = body.Close()
		if err := pushTextBlob(t, pull, "modules/web", "more"); httpStatusFromError(err) != http.StatusForbidden {
			t.Errorf("pull-only token pushed: %v", err)
		}
		if _, _, err := both.Blob(t.Context(), "modules/db", hidden); httpStatusFromError(err) != http.StatusForbidden {
			t.Errorf("token of one module pulled from another: %v", err)
		}
		if _, err := both.MountBlob(t.Context(), "modules/web", hidden, "modules/db"); httpStatusFromError(err) != http.StatusForbidden {
			t.Errorf("token of one module mounted from another: %v", err)
		}
		if exists, err := store.Client(t).HasBlob(t.Context(), "modules/web", hidden); exists || err != nil {
			t.Errorf("HasBlob after the denied mount = %v, %v, want false", exists, err)
		}
	})
}

// Insufficient scope (403) and an invalid token (401) have different remedies, so the errors must differ.
func TestInsufficientScopeDiffersFromInvalidToken(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		digest := schema.Digest([]byte("text"))
		config := store.Config()
		config.Token = store.Token("modules/db", registry.ActionPull)
		_, err := registrytest.Client(t, config).HasBlob(t.Context(), "modules/web", digest)
		if httpStatusFromError(err) != http.StatusForbidden {
			t.Errorf("insufficient scope: error = %v, want 403", err)
		}
		config.Token = registrytest.Start(t).Token("*", registry.ActionPull) // signed by another mesh
		_, err = registrytest.Client(t, config).HasBlob(t.Context(), "modules/web", digest)
		if httpStatusFromError(err) != http.StatusUnauthorized {
			t.Errorf("invalid token: error = %v, want 401", err)
		}
	})
}

func TestAuthRejectsPathAndFormBypasses(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	if err := pushTextBlob(t, store.Client(t), "modules/db", "hidden"); err != nil {
		t.Fatal(err)
	}
	client, hidden := newHTTPClient(t, store), schema.Digest([]byte("hidden"))
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	token := store.Token("modules/web", "pull", "push", "delete")
	for _, path := range []string{
		"/v2/modules/web/../db/blobs/" + hidden, "/v2/modules/web/%2e%2e/db/blobs/" + hidden,
		"/v2/modules%2fdb/blobs/" + hidden, "/v2//modules/db/blobs/" + hidden, "/v2/modules/db/blobs/" + hidden + "/",
		"/v2/modules/web/blobs/uploads/../../../db/blobs/" + hidden, "/v2/_catalog", "/", "/v2/modules/db/tags/list",
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, store.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.URL.Opaque = "//" + store.Address + path // send the path without normalising it
		request.Header.Set("Authorization", "Bearer "+token)
		response, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		if response.StatusCode < 400 {
			t.Errorf("GET %s = %s, want an error", path, response.Status)
		}
	}
	// Try the forbidden blob mount through a form body too, because Distribution treats form fields like
	// query parameters.
	form := strings.NewReader("from=modules/db&mount=" + hidden)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, store.URL+"/v2/modules/web/blobs/uploads/", form)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if exists, _ := store.Client(t).HasBlob(t.Context(), "modules/web", hidden); exists || response.StatusCode != http.StatusForbidden {
		t.Errorf("mount by form: status = %s, mounted = %v, want 403 and false", response.Status, exists)
	}
}

func TestVerifyTokenRejectsForgedAndExpired(t *testing.T) {
	t.Parallel()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1_800_000_000, 0)
	claims := registry.Claims{Subject: "host/n1", IssuedAt: now, Access: []registry.Access{{Repository: "*", Actions: []string{"pull"}}}}
	good := registry.SignToken(private, claims)
	if got, err := registry.VerifyToken(public, good, now); err != nil || got.Subject != "host/n1" {
		t.Fatalf("good token: %v, %v", got, err)
	}
	parts := strings.Split(good, ".")
	segment := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	signed := func(header, body string) string {
		text := segment(header) + "." + segment(body)
		return text + "." + segment(string(ed25519.Sign(private, []byte(text))))
	}
	_, otherKey, _ := ed25519.GenerateKey(nil)
	claims.Expires = now.Add(-time.Second)
	header, body := `{"alg":"EdDSA","typ":"JWT"}`, `{"sub":"x","access":[],"iat":1}`
	for name, token := range map[string]string{
		"empty":            "",
		"no signature":     parts[0] + "." + parts[1] + ".",
		"alg none":         segment(`{"alg":"none","typ":"JWT"}`) + "." + parts[1] + ".",
		"signed alg none":  signed(`{"alg":"none","typ":"JWT"}`, body),
		"signed HS256":     signed(`{"alg":"HS256","typ":"JWT"}`, body),
		"critical header":  signed(`{"alg":"EdDSA","typ":"JWT","crit":["x"]}`, body),
		"unknown claim":    signed(header, `{"sub":"x","access":[],"iat":1,"nbf":2}`),
		"two bodies":       signed(header, body+body),
		"wrong key":        registry.SignToken(otherKey, claims),
		"other claims":     parts[0] + "." + segment(`{"sub":"x","access":[{"repository":"*","actions":["push"]}],"iat":1}`) + "." + parts[2],
		"four parts":       good + ".x",
		"padded signature": good + "=",
		"expired":          registry.SignToken(private, claims),
		"huge":             strings.Repeat("a", 1<<20),
	} {
		if got, err := registry.VerifyToken(public, token, now); !errors.Is(err, registry.ErrToken) {
			t.Errorf("%s: VerifyToken = %v, %v, want ErrToken", name, got, err)
		}
	}
}

func TestRepositoryPatterns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		pattern, repository string
		want                bool
	}{
		{"modules/web", "modules/web", true},
		{"modules/web", "modules/web/server", false},
		{"modules/web", "modules/webb", false},
		{"modules/*", "modules/web", true},
		{"modules/*", "modules/web/server", true},
		{"modules/*", "modules", false},
		{"modules/*", "modulesx/web", false},
		{"modules/*/server", "modules/web/server", true},
		{"modules/*/server", "modules/web/x/server", false},
		{"*", "carried/docker.io/library/postgres", true},
		{"", "modules", false},
	} {
		claims := registry.Claims{Access: []registry.Access{{Repository: c.pattern, Actions: []string{"pull"}}}}
		if got := claims.Allows(c.repository, "pull"); got != c.want {
			t.Errorf("pattern %q: Allows(%q) = %v, want %v", c.pattern, c.repository, got, c.want)
		}
		if claims.Allows(c.repository, "push") {
			t.Errorf("pull permission on %q also allows push", c.pattern)
		}
	}
}

func TestBaseEndpointRequiresToken(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client := newHTTPClient(t, store)
		if got := sendRequest(t, client, "GET", store.URL+"/v2/", ""); got.StatusCode != http.StatusUnauthorized ||
			!strings.HasPrefix(got.Header.Get("WWW-Authenticate"), "Bearer ") {
			t.Errorf("without a token: status = %s, challenge = %q, want 401 with a Bearer challenge", got.Status, got.Header.Get("WWW-Authenticate"))
		}
		if got := sendRequest(t, client, "GET", store.URL+"/v2/", store.Token("modules/x", "pull")); got.StatusCode != http.StatusOK {
			t.Errorf("with a token: status = %s, want 200", got.Status)
		}
	})
}

func TestServerRejectsIncompleteConfig(t *testing.T) {
	t.Parallel()
	public, _, _ := ed25519.GenerateKey(nil)
	for name, config := range map[string]server.Config{
		"no key":         {Dir: t.TempDir(), Listen: []string{"127.0.0.1:0"}},
		"no address":     {Dir: t.TempDir(), Public: public},
		"no certificate": {Dir: t.TempDir(), Public: public, Listen: []string{"127.0.0.1:0"}},
	} {
		if server, err := server.New(config); err == nil {
			_ = server.Close()
			t.Errorf("%s: New succeeded, want an error", name)
		}
	}
}

func TestModulesMayBeNamedLikeRoutes(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	for _, repository := range []string{"modules/uploads/app", "modules/blobs/uploads", "modules/manifests", "modules/tags/list"} {
		config := store.Config()
		config.Token = store.Token(repository, "pull", "push")
		client := registrytest.Client(t, config)
		image := must(registrytest.PushImage(t.Context(), client, repository, repository))
		if err := client.DeleteManifest(t.Context(), repository, image.Digest); httpStatusFromError(err) != http.StatusForbidden {
			t.Errorf("delete in %s without permission: %v, want 403", repository, err)
		}
		if err := registrytest.Pull(t.Context(), client, repository, image.Digest); err != nil {
			t.Error(err)
		}
	}
}
