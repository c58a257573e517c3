package e2e

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// latestDeclaration returns the newest of the declarations that the host has stored.
func (l testMesh) latestDeclaration() map[string]any {
	l.t.Helper()
	var found map[string]any
	newest := 0.0
	err := filepath.WalkDir(filepath.Join(shared.dir, "node"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || filepath.Ext(path) != ".json" {
			return nil //nolint:nilerr // files may disappear during the walk
		}
		text, err := os.ReadFile(path)
		var document map[string]any
		if err == nil && json.Unmarshal(text, &document) == nil && document["signature"] != nil && document["resources"] != nil {
			if generation, _ := document["generation"].(float64); generation > newest {
				found, newest = document, generation
			}
		}
		return nil
	})
	if err != nil || found == nil {
		l.t.Fatalf("no declaration below the node's directory: %v", err)
	}
	return found
}

func walkJSON(value any, visit func(key string, value any)) {
	switch v := value.(type) {
	case map[string]any:
		for key, inner := range v {
			visit(key, inner)
			walkJSON(inner, visit)
		}
	case []any:
		for _, inner := range v {
			walkJSON(inner, visit)
		}
	}
}

func TestDeclarationHasNoArtifactReferences(t *testing.T) {
	l := sharedMesh(t)
	keys := 0
	walkJSON(l.latestDeclaration(), func(key string, _ any) {
		keys++
		if key == "artifact" {
			t.Error("the declaration contains an unresolved artifact field")
		}
	})
	if keys < 50 {
		t.Errorf("declaration has %d keys, want at least 50", keys)
	}
}

func TestDeclaredImagesArePinnedToMeshRegistry(t *testing.T) {
	l := sharedMesh(t)
	images := 0
	walkJSON(l.latestDeclaration(), func(key string, value any) {
		if key != "image" {
			return
		}
		images++
		if image, ok := value.(string); !ok || !strings.HasPrefix(image, "registry.mesh/") || !strings.Contains(image, "@sha256:") {
			t.Errorf("image = %v, want a digest in registry.mesh", value)
		}
	})
	if images < 3 {
		t.Errorf("%d images declared, want at least controller, catalogue and builder", images)
	}
}

// mountedSecrets returns the contents of the secret files mounted in a container, by path.
func (l testMesh) mountedSecrets(c container) map[string]string {
	l.t.Helper()
	files := map[string]string{}
	for _, mount := range c.Mounts {
		if !strings.HasSuffix(mount.Source, "/secrets") {
			continue
		}
		entries, err := os.ReadDir(mount.Source)
		if err != nil {
			l.t.Fatal(err)
		}
		for _, entry := range entries {
			text, err := os.ReadFile(filepath.Join(mount.Source, entry.Name()))
			if err != nil {
				l.t.Fatal(err)
			}
			files[filepath.Join(mount.Source, entry.Name())] = string(text)
		}
	}
	return files
}

// onlyContainer returns a module's only container, not counting the one that installs buildkitd.
func (l testMesh) onlyContainer(module string) container {
	l.t.Helper()
	found := slices.DeleteFunc(l.listContainers(module), func(c container) bool { return slices.Contains(c.Args, "/buildkitd") })
	if len(found) != 1 {
		l.t.Fatalf("found %d containers of %s, want 1", len(found), module)
	}
	return found[0]
}

func (l testMesh) builderContainer() container {
	l.t.Helper()
	return l.onlyContainer("builder")
}

func TestBuilderHasOnlyItsOwnCredentials(t *testing.T) {
	l := sharedMesh(t)
	builder := l.builderContainer()
	var targets, names []string
	for _, mount := range builder.Mounts {
		targets = append(targets, mount.Destination)
	}
	slices.Sort(targets)
	if want := []string{"/etc/mesh/builder/secrets", "/etc/ssl/certs", "/run/buildkit",
		"/run/engine.sock", "/run/mesh-buildkit", "/var/lib/mesh/builder"}; !slices.Equal(targets, want) {
		t.Errorf("mounts = %v, want %v", targets, want)
	}
	seen := strings.Join(builder.Config.Env, "\n") + strings.Join(builder.Args, "\n")
	for path, text := range l.mountedSecrets(builder) {
		names = append(names, filepath.Base(path))
		seen += text
	}
	slices.Sort(names)
	for _, name := range names {
		// The builder's key decrypts the repository credentials that are sealed to it.
		if !slices.Contains([]string{"artifact-store.json", "broker.json", "key.json", "key", "metrics-token"}, name) {
			t.Errorf("the builder can read the unexpected secret %s", name)
		}
	}
	for _, word := range []string{"postgres://", "postgresql://", "PRIVATE KEY", "admin"} {
		if strings.Contains(seen, word) {
			t.Errorf("the builder's environment, arguments or credentials contain %q", word)
		}
	}
}

func TestBuilderCredentialsAreOwnerOnlyFiles(t *testing.T) {
	l := sharedMesh(t)
	builder := l.builderContainer()
	var passwords []string
	for path, text := range l.mountedSecrets(builder) {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if mode := info.Mode().Perm(); mode != 0o600 && mode != 0o400 {
			t.Errorf("%s has mode %04o, want 0600 or 0400", path, mode)
		}
		var credential schema.Credential
		if err := json.Unmarshal([]byte(text), &credential); err == nil && credential.Password != "" {
			passwords = append(passwords, credential.Password)
		}
	}
	_, broker := l.builderBrokerCredential()
	passwords = append(passwords, broker)
	seen := strings.Join(slices.Concat(builder.Config.Env, builder.Args, builder.Config.Cmd), "\n")
	for _, password := range passwords {
		if len(password) < 16 {
			t.Fatalf("password has %d characters, want at least 16", len(password))
		}
		if strings.Contains(seen, password) {
			t.Error("the container's environment or arguments contain a password")
		}
	}
	if len(passwords) < 2 {
		t.Error("the artifact store's password was not found")
	}
}

// builderBrokerCredential returns the builder's broker credential and the password from its URL.
func (l testMesh) builderBrokerCredential() (c schema.Credential, password string) {
	l.t.Helper()
	for path, text := range l.mountedSecrets(l.builderContainer()) {
		if filepath.Base(path) != "broker.json" {
			continue
		}
		if err := json.Unmarshal([]byte(text), &c); err != nil {
			l.t.Fatal(err)
		}
		u, err := url.Parse(c.URL)
		if err != nil {
			l.t.Fatal("the builder's broker.json has an invalid URL")
		}
		password, _ = u.User.Password()
		return c, password
	}
	l.t.Fatal("the builder has no broker.json")
	return c, ""
}

func TestBuilderUsesItsOwnBrokerAccount(t *testing.T) {
	l := sharedMesh(t)
	credential, _ := l.builderBrokerCredential()
	if !strings.Contains(credential.URL, "//builder."+node+":") {
		t.Errorf("the credential does not name builder.%s", node)
	}
	var builders struct {
		Builders []struct {
			Account   string
			Connected bool
		}
	}
	// An earlier test may have restarted the builder, and the broker lists a new connection after a delay.
	l.waitFor("a builder is connected", func() bool {
		l.runMeshJSON(&builders, "builder", "ls")
		return len(builders.Builders) > 0 && builders.Builders[0].Connected
	})
	if len(builders.Builders) != 1 || builders.Builders[0].Account != "builder."+node || !builders.Builders[0].Connected {
		t.Errorf("builders = %+v, want only this node's, connected", builders)
	}
}

func TestBrokerCredentialPinsCertificate(t *testing.T) {
	l := sharedMesh(t)
	credential, _ := l.builderBrokerCredential()
	if !strings.HasPrefix(credential.URL, "amqps://") || !strings.HasPrefix(credential.Fingerprint, "sha256:") {
		t.Errorf("fingerprint = %q, want a sha256 pin with an amqps URL", credential.Fingerprint)
	}
}

// filesContaining lists the files under dir that contain text, except for the excluded paths.
func filesContaining(t *testing.T, dir, text string, excluded ...string) []string {
	t.Helper()
	var found []string
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || slices.Contains(excluded, path) {
			return nil //nolint:nilerr // files may disappear during the walk
		}
		content, err := os.ReadFile(path)
		if err == nil && bytes.Contains(content, []byte(text)) {
			found = append(found, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// The password must not appear in the database, registry, repositories, logs or the controller's files.
func TestBuilderPasswordIsOnlyInItsSecretFile(t *testing.T) {
	l := sharedMesh(t)
	_, password := l.builderBrokerCredential()
	if len(password) < 16 {
		t.Fatalf("password has %d characters, want at least 16", len(password))
	}
	for _, path := range filesContaining(t, shared.dir, password) {
		if !strings.HasSuffix(path, "/etc/mesh/builder/secrets/broker.json") {
			t.Errorf("%s contains the builder's password", path)
		}
	}
}

func TestBuilderPasswordIsNotInSourcesOrManifests(t *testing.T) {
	l := sharedMesh(t)
	_, password := l.builderBrokerCredential()
	places := []string{filepath.Join("..", "modules"), shared.repositories, filepath.Join(shared.dir, "registry")}
	for _, place := range places {
		if entries, err := os.ReadDir(place); err != nil || len(entries) == 0 {
			t.Fatalf("read %s: %v, %d entries; want some", place, err, len(entries))
		}
		if found := filesContaining(t, place, password); len(found) > 0 {
			t.Errorf("the password leaked into %v", found)
		}
	}
	clone := filepath.Join(t.TempDir(), "mesh")
	l.mustRun("git", "clone", "-q", filepath.Join(shared.repositories, "mesh.git"), clone)
	if found := filesContaining(t, clone, password); len(found) > 0 {
		t.Errorf("the password leaked into %v", found)
	}
}

func TestBuilderIssuePrintsNoSecret(t *testing.T) {
	l := sharedMesh(t)
	out := l.mustRun("mesh", "builder", "issue", "--node", node, "-y")
	l.mustRun("mesh", "push", "--behind", "-y")
	l.waitFor("the builder has its new credential", func() bool {
		return strings.Contains(l.mustRun("mesh", "builder", "ls"), "  connected  ")
	})
	_, password := l.builderBrokerCredential()
	if password == "" || strings.Contains(out, password) || strings.Contains(out, "amqps://") {
		t.Errorf("output = %q, want no password or broker URL", out)
	}
}

// Assigning the builder module is the only configuration that makes a node build.
func TestNodeBuildsOnlyWhileBuilderIsAssigned(t *testing.T) {
	l := sharedMesh(t)
	settings := l.settingFlags("builder")
	connected := func() bool {
		return strings.Contains(l.mustRun("mesh", "builder", "ls"), "  connected  ")
	}
	l.waitFor("the builder is connected", connected)
	l.mustRun("mesh", "unassign", "builder", "--node", node, "-y")
	l.mustRun("mesh", "push", node, "-y")
	l.waitFor("the builder disconnects", func() bool { return !connected() })
	if found := l.listContainers("builder"); len(found) != 0 {
		t.Errorf("%d builder containers remain, want 0", len(found))
	}
	l.mustRun("mesh", append([]string{"assign", "builder", "--node", node}, settings...)...)
	l.mustRun("mesh", "push", node, "-y")
	l.waitFor("the builder reconnects", connected)
}

// The test changes the builder's password in the broker, as restoring an old broker backup would.
func TestLongBuilderWithStalePasswordFailsUntilReissued(t *testing.T) {
	l := sharedMesh(t)
	var admin schema.Credential
	for path, text := range l.mountedSecrets(l.onlyContainer("controller")) {
		if filepath.Base(path) == "broker-admin.json" {
			if err := json.Unmarshal([]byte(text), &admin); err != nil {
				t.Fatal(err)
			}
		}
	}
	broker := bus.Admin{URL: admin.URL, User: admin.User, Password: admin.Password}
	if err := broker.PutAccount(t.Context(), bus.BuilderAccount(node, "another-password")); err != nil {
		t.Fatal(err)
	}
	builder := l.builderContainer()
	l.mustRun("docker", "restart", builder.ID)
	builderPhaseIs := func(phase string) func() bool {
		return func() bool {
			var shown api.NodeShowOut
			if err := json.Unmarshal([]byte(l.mustRun("mesh", "node", "show", node, "-o", "json")), &shown); err != nil {
				t.Fatal(err)
			}
			return slices.ContainsFunc(shown.Resources, func(r schema.ResourceStatus) bool {
				return r.ID == "builder/program" && r.Phase == phase
			})
		}
	}
	l.waitFor("the builder is reported as failing", builderPhaseIs(host.PhaseFailing))
	if running := l.mustRun("docker", "inspect", "--format", "{{.State.Running}}", builder.ID); running != "true" {
		t.Errorf("container running = %s, want true", running)
	}

	l.mustRun("mesh", "builder", "issue", "--node", node)
	l.mustRun("mesh", "push", node, "-y")
	l.waitFor("the builder is reported as running", builderPhaseIs(host.PhaseRunning))
	l.runScript("builder_credential")
}
