package registries_test

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// This test checks what a host's or a builder's token allows in the registry, to limit the damage if one
// leaks. Broker permissions are tested in internal/bus.
func TestRegistryTokenScopes(t *testing.T) {
	m := newRegistryMesh(t)
	n := m.addLoopbackNode("n1")
	m.Assign("builder", "n1")
	m.PlanAndPush("n1")
	declaration := n.NextDeclaration()
	var store schema.ArtifactStore
	if err := json.Unmarshal(declaration.Host.Config[schema.ConfigArtifactStore], &store); err != nil {
		t.Fatal(err)
	}
	token, err := pki.Open(n.Sealing, *store.Token)
	if err != nil {
		t.Fatal(err)
	}
	var builder schema.Credential
	if err := json.Unmarshal(n.UnsealFile(declaration, "builder/credential.artifact-store"), &builder); err != nil {
		t.Fatal(err)
	}
	owner := m.first.Client(t)
	image, err := registrytest.PushImage(t.Context(), owner, "modules/web/server", "text")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := registrytest.PushImage(t.Context(), owner, "elsewhere/web", "text"); err != nil {
		t.Fatal(err)
	}
	for who, thief := range map[string]struct {
		token  string
		pushes bool
	}{"the host": {string(token), false}, "the builder": {builder.Password, true}} {
		config := m.first.Config()
		config.Token = thief.token
		client := registrytest.Client(t, config)
		push := func(repository string) error {
			_, err := registrytest.PushImage(t.Context(), client, repository, "by "+who)
			return err
		}
		expectAllowed := func(operation string, want bool, err error) {
			t.Helper()
			var status *registry.StatusError
			forbidden := errors.As(err, &status) && status.Status == http.StatusForbidden
			if (want && err != nil) || (!want && !forbidden) {
				t.Errorf("%s: %s: want allowed = %v, got error %v", who, operation, want, err)
			}
		}
		_, tagsErr := client.Tags(t.Context(), "elsewhere/web")
		_, listErr := client.Repositories(t.Context())
		_, collectErr := client.Collect(t.Context(), time.Hour, true, 1)
		expectAllowed("pull a module", true, registrytest.Pull(t.Context(), client, "modules/web/server", image.Digest))
		expectAllowed("pull from elsewhere", false, registrytest.Pull(t.Context(), client, "elsewhere/web", image.Digest))
		expectAllowed("list tags elsewhere", false, tagsErr)
		expectAllowed("push a module", thief.pushes, push("modules/web/server"))
		expectAllowed("push an imported image", false, push("carried/docker.io/library/postgres"))
		expectAllowed("push elsewhere", false, push("elsewhere/web"))
		expectAllowed("delete", false, client.DeleteManifest(t.Context(), "modules/web/server", image.Digest))
		expectAllowed("list the repositories", false, listErr)
		expectAllowed("free space", false, collectErr)
	}
}

// An operator whose only permission is mesh:nodes:read gets 403 from every method that requires another
// permission, even if the input is invalid.
func TestOperatorTokenIsLimitedToItsActions(t *testing.T) {
	m := newMesh(t)
	server := httptest.NewServer(m.Handler())
	t.Cleanup(server.Close)
	const token, permission = "token-of-few-rights", "mesh:nodes:read"
	if _, err := m.Pool.Exec(t.Context(), `INSERT INTO mesh.operators (name, token_sha256, actions) VALUES ('bert', sha256($1::bytea), $2)`,
		[]byte(token), []string{permission}); err != nil {
		t.Fatal(err)
	}
	send := func(method, path string) (int, []byte) {
		request, err := http.NewRequestWithContext(t.Context(), method, server.URL+path, strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", "Bearer "+token)
		response, err := server.Client().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode, text
	}
	var document struct {
		Paths map[string]struct {
			Post struct {
				Action   string `json:"x-mesh-action"`
				Own      bool   `json:"x-mesh-own"`
				Security []any
			}
		}
	}
	if _, text := send(http.MethodGet, "/api/openapi.json"); json.Unmarshal(text, &document) != nil || len(document.Paths) < 30 {
		t.Fatalf("OpenAPI document has %d methods, want at least 30", len(document.Paths))
	}
	for path, method := range document.Paths {
		if method.Post.Security != nil || method.Post.Own {
			continue // needs no permission: the method takes a join token, or acts only on the caller's own requests
		}
		status, text := send(http.MethodPost, path)
		if allowed := method.Post.Action == permission; allowed == (status == http.StatusForbidden) {
			t.Errorf("%s (action %s): unexpected status %d: %s", path, method.Post.Action, status, text)
		}
	}
	if status, _ := send(http.MethodPost, api.NodeList.Path()); status != http.StatusOK {
		t.Errorf("node list status = %d, want 200", status)
	}
}
