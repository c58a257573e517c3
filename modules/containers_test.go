package modules_test

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// node is a stand-in for mesh-host. It runs module containers from a test registry, and places their declared
// paths under a temporary root directory.
type node struct {
	t       *testing.T
	engine  string
	address string // this machine's IP address on the container engine's bridge network
	root    string
	client  *registry.Client
	proxy   *registry.Proxy
}

func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{t: t, engine: testenv.Engine(t), address: testenv.BridgeAddress(t), root: t.TempDir()}
	store := registrytest.Start(t)
	n.client = store.Client(t)
	var err error
	if n.proxy, err = registry.NewProxy("127.0.0.1:0", nil); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.proxy.Serve(ctx) }()
	t.Cleanup(func() { stop(); <-ended })
	if err := n.proxy.Update(store.Config()); err != nil {
		t.Fatal(err)
	}
	return n
}

func (n *node) tryDocker(args ...string) (string, error) {
	out, err := exec.Command("docker", append([]string{"-H", n.engine}, args...)...).CombinedOutput()
	return string(out), err
}

func (n *node) docker(args ...string) string {
	n.t.Helper()
	out, err := n.tryDocker(args...)
	if err != nil {
		n.t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(out)
}

// pushProgramImage builds the Go program in dir, pushes it as an image, and returns the reference for the
// engine to pull.
func (n *node) pushProgramImage(repository, dir string) string {
	n.t.Helper()
	program, err := os.ReadFile(testenv.Program(n.t, dir))
	if err != nil {
		n.t.Fatal(err)
	}
	blob := filepath.Join(n.t.TempDir(), "bundle.tar")
	file, err := os.Create(blob)
	if err != nil {
		n.t.Fatal(err)
	}
	archive := tar.NewWriter(file)
	if err := archive.WriteHeader(&tar.Header{Name: "program", Mode: 0o755, Size: int64(len(program))}); err != nil {
		n.t.Fatal(err)
	}
	_, _ = archive.Write(program)
	if err := archive.Close(); err != nil {
		n.t.Fatal(err)
	}
	_ = file.Close()
	packed, err := os.ReadFile(blob)
	if err != nil {
		n.t.Fatal(err)
	}
	layout := n.t.TempDir()
	_, err = n.client.BundleImage(n.t.Context(), layout, registry.BundleImage{
		Layer: blob, Digest: schema.Digest(packed), Size: int64(len(packed)), Platform: "linux/amd64", Entrypoint: []string{"/program"},
	})
	if err != nil {
		n.t.Fatal(err)
	}
	image, err := n.client.PushImageLayout(n.t.Context(), repository, layout)
	if err != nil {
		n.t.Fatal(err)
	}
	return n.proxy.Address() + "/" + repository + "@" + image.Digest
}

// startContainer runs one container of a module. values supplies the ${…} references, and ports maps
// container ports to published ports.
func (n *node) startContainer(module *schema.Module, id, image string, values map[string]string, ports map[int]int) {
	n.t.Helper()
	text, err := json.Marshal(module.Resources[slices.IndexFunc(module.Resources, func(r schema.Resource) bool { return r.ID == id })])
	if err != nil {
		n.t.Fatal(err)
	}
	expanded := string(text)
	for name, value := range values {
		expanded = strings.ReplaceAll(expanded, "${"+name+"}", value)
	}
	var r schema.Resource
	if err := json.Unmarshal([]byte(expanded), &r); err != nil {
		n.t.Fatal(err)
	}
	args := []string{"run", "-d"}
	if r.ReadOnly {
		args = append(args, "--read-only")
	}
	for name, value := range r.Env {
		args = append(args, "-e", name+"="+value)
	}
	for _, m := range r.Mounts {
		source := filepath.Join(n.root, m.Source)
		if err := os.MkdirAll(source, 0o700); err != nil {
			n.t.Fatal(err)
		}
		mount := "type=bind,source=" + source + ",target=" + m.Target
		if m.ReadOnly {
			mount += ",readonly"
		}
		args = append(args, "--mount", mount)
	}
	for _, p := range r.Ports {
		args = append(args, "-p", fmt.Sprintf("%s:%d:%d", n.address, ports[p.Container], p.Container))
	}
	args = append(args, image)
	for _, word := range r.Command {
		if port, err := strconv.Atoi(word); err == nil && ports[port] != 0 {
			word = strconv.Itoa(ports[port])
		}
		args = append(args, word)
	}
	n.docker("pull", "-q", image) // otherwise, pull progress would precede the container id in the output
	container := n.docker(args...)
	n.t.Cleanup(func() {
		if n.t.Failed() {
			logs, _ := n.tryDocker("logs", "--tail", "30", container)
			n.t.Logf("%s/%s:\n%s", module.Name, id, logs)
		}
		_, _ = n.tryDocker("rm", "-f", "-v", container)
		_, _ = n.tryDocker("image", "rm", "-f", image)
	})
}

// writeFile writes a file under the node's root directory.
func (n *node) writeFile(declared string, text []byte) {
	n.t.Helper()
	name := filepath.Join(n.root, declared)
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		n.t.Fatal(err)
	}
	if err := os.WriteFile(name, text, 0o400); err != nil {
		n.t.Fatal(err)
	}
}

// The PostgreSQL server, its provisioner and the web example run in separate containers on the bridge
// network. They connect through the node's address, as their module.json files specify.
func TestLongWebExampleUsesProvisionedDatabase(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	modules := parseModules(t, ".", "../examples")
	postgres, web := modules["postgres"], modules["web"]
	image, err := carried.Postgres(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.client.PushLayout(t.Context(), image.Dir, image.InstalledName()); err != nil {
		t.Fatal(err)
	}
	mirrored, err := n.client.Mirror(t.Context(), postgres.Artifacts["server"].Reference, nil, "modules/postgres/server")
	if err != nil {
		t.Fatal(err)
	}
	database, http8080 := testenv.FreePort(t), testenv.FreePort(t)
	ports := map[int]int{5432: database, 8080: http8080}
	values := map[string]string{
		"node.address": n.address, "node.name": "n1", "max_connections": "20", "database_connections": "0", "extensions": "",
		"secret.superuser.path": postgres.OwnSecrets["superuser"].Path, "secret.postgresql.path": web.Secrets["postgresql"],
		"tls": "required", "secret.tls.path": postgres.OwnSecrets["tls"].Path,
	}
	keyPair, err := issuer.New([]byte("key")).DatabaseSecret(n.address)
	if err != nil {
		t.Fatal(err)
	}
	n.writeFile(postgres.OwnSecrets["tls"].Path, keyPair)
	n.writeFile(postgres.OwnSecrets["superuser"].Path, []byte("superusers-secret"))
	grant := schema.Grant{
		Schema: schema.Version, Consumer: "web", Node: "n1", Provision: "postgresql",
		User: "web_n1", Password: "web's secret", Database: "web_n1",
	}
	text, _ := json.Marshal(grant)
	n.writeFile(postgres.Provides[0].Grants+"/web.n1.json", text)
	credential, _ := json.Marshal(schema.Credential{
		Host: n.address, Port: database, User: grant.User, Password: grant.Password, Database: grant.Database,
	})
	n.writeFile(web.Secrets["postgresql"], credential)

	n.startContainer(web, "server", n.pushProgramImage("modules/web/server", "../examples/web"), values, ports)
	n.startContainer(postgres, "provisioner", n.pushProgramImage("modules/postgres/provisioner", "../cmd/mesh-postgres"), values, ports)
	health := fmt.Sprintf("http://%s:%d/healthz", n.address, http8080)
	eventually(t, "web returns 503 without its database", func() error {
		return n.checkHTTPStatus(health, http.StatusServiceUnavailable)
	})
	n.startContainer(postgres, "server", n.proxy.Address()+"/modules/postgres/server@"+mirrored.Digest, values, ports)
	eventually(t, "healthy", func() error { return n.checkHTTPStatus(health, http.StatusOK) })
	for _, want := range []string{"visit 1 on n1", "visit 2 on n1"} {
		response, err := getBody(t, fmt.Sprintf("http://%s:%d/", n.address, http8080))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(response, "hello") || !strings.Contains(response, want) || !strings.Contains(response, "database web_n1") {
			t.Errorf("response = %q, want it to contain %q, the greeting and the database name", response, want)
		}
	}

	eventually(t, "the server rejects a login without TLS", func() error {
		conn, err := pgx.Connect(t.Context(), fmt.Sprintf("postgres://postgres:superusers-secret@%s:%d/postgres?sslmode=disable", n.address, database))
		if err == nil {
			_ = conn.Close(t.Context())
		}
		if refusal, ok := errors.AsType[*pgconn.PgError](err); !ok || refusal.Code != "28000" {
			return fmt.Errorf("want a rejection by pg_hba.conf, got: %w", err)
		}
		return nil
	})

	// Rotate the superuser's password after the server has initialised its data directory.
	superuser := func(password string) func() error {
		return func() error {
			conn, err := pgx.Connect(t.Context(), fmt.Sprintf("postgres://postgres:%s@%s:%d/postgres", password, n.address, database))
			if err != nil {
				return err
			}
			return conn.Close(t.Context())
		}
	}
	eventually(t, "the superuser can log in with the initial password", superuser("superusers-secret"))
	n.replaceFile(postgres.OwnSecrets["superuser"].Path, []byte("another-secret"))
	eventually(t, "the superuser can log in with the new password", superuser("another-secret"))
	if superuser("superusers-secret")() == nil {
		t.Error("the old password still works")
	}

	// The statistics make a parallel join allocate a shared hash table that exceeds the engine's 64 MB of /dev/shm.
	conn, err := pgx.Connect(t.Context(), fmt.Sprintf("postgres://postgres:another-secret@%s:%d/postgres", n.address, database))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	if _, err := conn.Exec(t.Context(), `
CREATE TABLE orders WITH (parallel_workers = 2, autovacuum_enabled = false) AS SELECT generate_series(1, 1000) id;
ANALYZE orders;
UPDATE pg_class SET reltuples = 1e7 WHERE relname = 'orders';
SET work_mem = '1GB';
SELECT count(*) FROM orders a JOIN orders b USING (id)`); err != nil {
		t.Errorf("parallel join: %v", err)
	}
}

// replaceFile replaces a file by rename, as the host does.
func (n *node) replaceFile(declared string, text []byte) {
	n.t.Helper()
	n.writeFile(declared+".new", text)
	if err := os.Rename(filepath.Join(n.root, declared+".new"), filepath.Join(n.root, declared)); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) checkHTTPStatus(url string, want int) error {
	request, err := http.NewRequestWithContext(n.t.Context(), http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != want {
		return fmt.Errorf("status = %s, want %d", response.Status, want)
	}
	return nil
}

func getBody(t *testing.T, url string) (string, error) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err
}
