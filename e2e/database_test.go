package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

const grants = "/var/lib/mesh/postgres/grants"

// meshWithPostgres returns the shared mesh with postgres deployed, and with two consumers, shop and blog,
// built but not assigned.
func meshWithPostgres(t *testing.T) testMesh {
	t.Helper()
	l := sharedMesh(t)
	t.Cleanup(func() {
		if t.Failed() {
			diagnose := exec.Command("sh", "-c", "docker ps -a --format '{{.Image}} {{.Status}}'; find "+nodePath("/")+" -name host.log -exec tail -n 40 {} +")
			diagnose.Env = commandEnvironment()
			out, _ := diagnose.CombinedOutput()
			t.Logf("containers and the host's log:\n%s", out)
		}
	})
	if strings.Contains(l.mustRun("mesh", "status"), "\nshop ") {
		return l
	}
	repository := filepath.Join(shared.repositories, "clients.git")
	clone := filepath.Join(t.TempDir(), "clients")
	l.mustRun("git", "init", "-q", "--bare", "--initial-branch=main", repository)
	l.mustRun("git", "clone", "-q", repository, clone)
	for _, name := range []string{"shop", "blog"} {
		module := fmt.Sprintf(`{
  "name": %[1]q,
  "requires": ["postgresql"],
  "secrets": { "postgresql": "/etc/mesh/%[1]s/secrets/postgresql.json" },
  "own-secrets": { "salt": "/etc/mesh/%[1]s/secrets/salt", "licence": { "path": "/etc/mesh/%[1]s/secrets/licence", "given": true } },
  "resources": [{ "id": "data", "type": "directory", "path": "/srv/%[1]s" }]
}`, name)
		if err := errors.Join(os.Mkdir(filepath.Join(clone, name), 0o700),
			os.WriteFile(filepath.Join(clone, name, "module.json"), []byte(module), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	l.mustRun("git", "-C", clone, "add", "--all")
	l.mustRun("git", "-C", clone, "commit", "-q", "-m", "clients")
	l.mustRun("git", "-C", clone, "push", "-q", "origin", "HEAD:main")
	l.mustRun("mesh", "repo", "add", shared.gitURL+"/clients.git", "--watch", "/var/lib/mesh/repositories/clients.git")
	l.waitFor("the catalogue finds the modules", func() bool { return strings.Contains(l.mustRun("mesh", "behind"), "shop ") })
	l.mustRun("mesh", "build", "--behind")
	l.mustRun("mesh", "assign", "postgres", "--node", node)
	l.mustRun("mesh", "push", node, "-y")
	return l
}

// deployConsumer assigns a database consumer to a node, and pushes both consumer and provider.
func (l testMesh) deployConsumer(module, nodeName string) {
	l.t.Helper()
	l.mustRun("sh", "-c", "printf the-licence-of-"+module+" | mesh secret give "+module+" licence --node "+nodeName)
	l.mustRun("mesh", "assign", module, "--node", nodeName, "--relocate-stateful") // each node has its own salt
	l.mustRun("mesh", "push", "--behind", "-y")
}

// removeConsumer unassigns a database consumer and pushes.
func (l testMesh) removeConsumer(module, nodeName string) {
	l.t.Helper()
	l.mustRun("mesh", "unassign", module, "--node", nodeName, "-y")
	l.mustRun("mesh", "push", "--behind", "-y")
}

// declaredResource returns a resource from the host's latest declaration.
func (l testMesh) declaredResource(id string) schema.Resource {
	l.t.Helper()
	text, err := json.Marshal(l.latestDeclaration()["resources"])
	var resources []schema.Resource
	if err == nil {
		err = json.Unmarshal(text, &resources)
	}
	at := slices.IndexFunc(resources, func(r schema.Resource) bool { return r.ID == id })
	if err != nil || at < 0 {
		l.t.Fatalf("%s is not declared: %v", id, err)
	}
	return resources[at]
}

func nodePath(path string) string { return filepath.Join(shared.dir, "node", path) }

// connectPostgres connects to the postgres module's server.
func (l testMesh) connectPostgres(user, password, database string) (*pgx.Conn, error) {
	return pgx.Connect(l.t.Context(), fmt.Sprintf("postgres://%s:%s@%s:%d/%s", user, password, shared.address, postgresPort, database))
}

// execAsModule runs sql with the module's database credential, and returns that credential. It reads the
// credential file from under root, the node's root directory.
func (l testMesh) execAsModule(root, module, sql string) (schema.Credential, error) {
	var c schema.Credential
	text, err := os.ReadFile(filepath.Join(root, "etc/mesh", module, "secrets/postgresql.json"))
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	if err != nil {
		return c, err
	}
	return c, l.execWithCredential(c, sql)
}

func (l testMesh) execWithCredential(c schema.Credential, sql string) error {
	conn, err := l.connectPostgres(c.User, c.Password, c.Database)
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(l.t.Context()))
	_, err = conn.Exec(l.t.Context(), sql)
	return err
}

func TestGeneratedSecretIsNotInSharedStorage(t *testing.T) {
	l := meshWithPostgres(t)
	value, err := os.ReadFile(nodePath("/etc/mesh/postgres/secrets/superuser"))
	if err != nil || len(value) != 43 {
		t.Fatalf("secret has %d bytes, %v; want 43", len(value), err)
	}
	for _, place := range []string{filepath.Join("..", "modules"), shared.repositories, filepath.Join(shared.dir, "registry")} {
		if entries, err := os.ReadDir(place); err != nil || len(entries) == 0 {
			t.Fatalf("read %s: %v, %d entries; want some", place, err, len(entries))
		}
		if found := filesContaining(t, place, string(value)); len(found) > 0 {
			t.Errorf("the secret leaked into %v", found)
		}
	}
	if form := testenv.FindSecret(l.dumpDatabase(), string(value)); form != "" { // the dump includes every manifest and declaration
		t.Errorf("the secret leaked into the database (%s)", form)
	}
}

func TestPostgresModuleCreatesPrivateDirectories(t *testing.T) {
	l := meshWithPostgres(t)
	for _, name := range []string{"data", "grants"} {
		declared := l.declaredResource("postgres/" + name)
		info, err := os.Stat(nodePath(declared.Path))
		if err != nil || !info.IsDir() || fmt.Sprintf("%04o", info.Mode().Perm()) != declared.Mode || declared.Mode != "0700" {
			t.Errorf("%s = %v, %v; want a directory with mode 0700", declared.Path, info, err)
		}
	}
}

func TestPostgresModuleRunsPinnedImages(t *testing.T) {
	l := meshWithPostgres(t)
	for _, name := range []string{"server", "provisioner"} {
		if image := l.declaredResource("postgres/" + name).Image; !strings.HasPrefix(image, schema.RegistryName+"/modules/postgres/"+name+"@sha256:") {
			t.Errorf("%s: image = %s, want a digest in the mesh's registry", name, image)
		}
	}
	running := l.listContainers("postgres")
	for _, c := range running {
		if c.State.Pid == 0 || !strings.Contains(c.Config.Image, "/modules/postgres/") || !strings.Contains(c.Config.Image, "@sha256:") {
			t.Errorf("image = %s, PID = %d; want a running container with a pinned image", c.Config.Image, c.State.Pid)
		}
	}
	if len(running) != 2 {
		t.Errorf("got %d containers, want 2", len(running))
	}
}

func TestSuperuserPasswordIsSealedAndRotates(t *testing.T) {
	l := meshWithPostgres(t)
	isSuperuser := func() error {
		password, err := os.ReadFile(nodePath("/etc/mesh/postgres/secrets/superuser"))
		if err != nil {
			return err
		}
		conn, err := l.connectPostgres("postgres", string(password), "postgres")
		if err != nil {
			return err
		}
		defer conn.Close(context.WithoutCancel(t.Context()))
		var super bool
		if err := conn.QueryRow(t.Context(), "SELECT rolsuper FROM pg_roles WHERE rolname = current_user").Scan(&super); err != nil || !super {
			return fmt.Errorf("superuser %v, %w", super, err)
		}
		return nil
	}
	declared := l.declaredResource("postgres/secret.superuser")
	if declared.Sealed == nil || declared.Content != nil {
		t.Error("the password is not sealed in the declaration")
	}
	l.waitFor("the superuser password works", func() bool { return isSuperuser() == nil })
	before, err := os.ReadFile(nodePath(declared.Path))
	if err != nil {
		t.Fatal(err)
	}
	l.mustRun("mesh", "secret", "rotate", "postgres", "superuser", "--node", node)
	l.mustRun("mesh", "push", node, "-y")
	l.waitFor("the rotated password works", func() bool { return isSuperuser() == nil })
	if conn, err := l.connectPostgres("postgres", string(before), "postgres"); err == nil {
		_ = conn.Close(t.Context())
		t.Error("the old password still works")
	}
}

func TestRemoteConsumersAreGrantedAndRevoked(t *testing.T) {
	l := meshWithPostgres(t)
	root := l.joinNode("e3")
	l.deployConsumer("shop", "e3")
	l.deployConsumer("blog", "e3")
	granted := func(module string) bool {
		files, _ := filepath.Glob(nodePath(grants + "/" + module + ".e3.*.json"))
		return len(files) > 0
	}
	waitCanExec := func(module, sql string) schema.Credential {
		t.Helper()
		var c schema.Credential
		l.waitFor(module+" can "+sql, func() (done bool) {
			var err error
			c, err = l.execAsModule(root, module, sql)
			return err == nil
		})
		return c
	}
	shop, blog := waitCanExec("shop", "CREATE TABLE kept AS SELECT 1 AS n"), waitCanExec("blog", "SELECT 1")
	if !granted("shop") || !granted("blog") || isUnsealed(l.declaredResource("postgres/grant.postgresql.shop.e3.1")) {
		t.Error("want a sealed grant file for each consumer on the provider's node")
	}

	l.removeConsumer("shop", "e3")
	if granted("shop") || !granted("blog") {
		t.Error("want only shop's grant removed")
	}
	l.waitFor("shop's login is revoked", func() bool { return l.execWithCredential(shop, "SELECT 1") != nil })
	if err := l.execWithCredential(blog, "SELECT 1"); err != nil {
		t.Errorf("blog lost access too: %v", err)
	}
	l.deployConsumer("shop", "e3")
	waitCanExec("shop", "INSERT INTO kept SELECT n + 1 FROM kept")
	l.deployConsumer("shop", node)
	l.waitFor("a second node's login works", func() bool { _, err := l.execAsModule(nodePath("/"), "shop", "SELECT 1"); return err == nil })
	if _, err := l.execAsModule(nodePath("/"), "shop", "ALTER TABLE kept ADD note text"); err != nil {
		t.Errorf("alter a table through a second node's login: %v", err)
	}

	l.removeConsumer("shop", "e3")
	l.removeConsumer("shop", node)
	l.mustRun("mesh", "database", "drop", "shop", "-y")
	l.deployConsumer("shop", "e3")
	waitCanExec("shop", "CREATE TABLE kept ()")

	l.mustRun("mesh", "node", "forget", "e3", "-y")
	l.mustRun("mesh", "push", node, "-y")
	if granted("shop") || granted("blog") {
		t.Error("grants remain for a forgotten node")
	}
	l.waitFor("the forgotten node's login is revoked", func() bool { return l.execWithCredential(blog, "SELECT 1") != nil })
}

func isUnsealed(r schema.Resource) bool { return r.Sealed == nil || r.Content != nil }

func TestProvisionerRestartsAndKeepsGranting(t *testing.T) {
	l := meshWithPostgres(t)
	provisioner := func() (found container) {
		for _, c := range l.listContainers("postgres") {
			if strings.Contains(c.Config.Image, "/provisioner@") {
				found = c
			}
		}
		return found
	}
	if declared := l.declaredResource("postgres/provisioner"); declared.Type != schema.TypeContainer || declared.Restart == "no" {
		t.Errorf("type = %s, restart = %q; want a container that restarts", declared.Type, declared.Restart)
	}
	before := provisioner()
	l.mustRun("docker", "kill", before.ID)
	l.waitFor("the provisioner restarts", func() bool { now := provisioner(); return now.State.Pid != 0 && now.State.Pid != before.State.Pid })
	l.deployConsumer("shop", node)
	l.waitFor("a new consumer can log in", func() bool { _, err := l.execAsModule(nodePath("/"), "shop", "SELECT 1"); return err == nil })
}

func TestRotationUpdatesConsumerAndProvider(t *testing.T) {
	l := meshWithPostgres(t)
	l.deployConsumer("shop", node)
	var before, after schema.Credential
	works := func(c *schema.Credential) func() bool {
		return func() (good bool) {
			var err error
			*c, err = l.execAsModule(nodePath("/"), "shop", "SELECT 1")
			return err == nil
		}
	}
	l.waitFor("the credential works", works(&before))
	l.mustRun("mesh", "secret", "rotate", "shop", "postgresql", "--node", node)
	if plan := l.mustRun("mesh", "plan", node); !strings.Contains(plan, "secret replaced") || !strings.Contains(plan, "grant.postgresql.shop") {
		t.Errorf("want a replaced credential and a new grant in the plan:\n%s", plan)
	}
	l.mustRun("mesh", "push", node, "-y")
	l.waitFor("the old credential is rejected", func() bool { return l.execWithCredential(before, "SELECT 1") != nil })
	l.waitFor("the new credential works", works(&after))
	if before.Password == after.Password {
		t.Error("the password did not change")
	}
}
