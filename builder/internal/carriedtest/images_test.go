package carriedtest_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/builder/internal/carriedtest"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/goflags"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

// mustRunDocker runs the docker CLI against the test engine and returns its output.
func mustRunDocker(t *testing.T, args ...string) string {
	t.Helper()
	out, err := tryRunDocker(t, args...)
	if err != nil {
		t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(out)
}

func tryRunDocker(t *testing.T, args ...string) (string, error) {
	t.Helper()
	// Do not use t.Context: cleanup functions call this after it is cancelled.
	out, err := exec.Command("docker", append([]string{"-H", testenv.Engine(t)}, args...)...).CombinedOutput()
	return string(out), err
}

// pushAndPull pushes an image to a test registry, pulls it through the proxy as a node does, and returns its
// reference.
func pushAndPull(t *testing.T, image carried.Image) string {
	t.Helper()
	store := registrytest.Start(t)
	pushed := carriedtest.Import(t, store, image)
	mirrored, err := store.Client(t).Mirror(t.Context(), image.Reference, []string{"linux/amd64"}, "modules/test/server")
	if err != nil || mirrored.Digest != pushed.Digest {
		t.Fatalf("mirrored image = %+v, want %+v: %v", mirrored, pushed, err)
	}
	proxy, err := registry.NewProxy("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- proxy.Serve(ctx) }()
	t.Cleanup(func() { stop(); <-ended })
	if err := proxy.Update(store.Config()); err != nil {
		t.Fatal(err)
	}
	reference := proxy.Address() + "/modules/test/server@" + pushed.Digest
	mustRunDocker(t, "pull", "-q", reference)
	t.Cleanup(func() {
		_, _ = tryRunDocker(t, "image", "rm", "-f", reference)
	})
	return reference
}

// startContainer starts a container that is removed when the test ends.
func startContainer(t *testing.T, args ...string) string {
	t.Helper()
	id := mustRunDocker(t, append([]string{"run", "-d"}, args...)...)
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := tryRunDocker(t, "logs", id)
			t.Logf("%s", logs)
		}
		_, _ = tryRunDocker(t, "rm", "-f", "-v", id)
	})
	return id
}

func eventually(t *testing.T, description string, f func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		err := f()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%s: %v", description, err)
		case <-time.After(time.Second): // poll slowly, because each attempt starts the docker CLI
		}
	}
}

func TestImageIsReproducibleAndCached(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "busybox")
	first, err := carried.Busybox(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	second, err := carried.Busybox(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	a, b := describeLayout(t, first.Dir), describeLayout(t, second.Dir)
	if a != b || !strings.Contains(a, "index.json") {
		t.Errorf("layouts differ or lack index.json:\n%s\n%s", a, b)
	}
	again, err := carried.Busybox(t.Context(), filepath.Dir(first.Dir))
	if err != nil || again != first {
		t.Errorf("cached image = %+v, %v; want the first image", again, err)
	}
}

func describeLayout(t *testing.T, dir string) string {
	t.Helper()
	var all bytes.Buffer
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(name)
		fmt.Fprintf(&all, "%s %d\n", strings.TrimPrefix(name, dir), len(text))
		if filepath.Base(name) == "index.json" {
			all.Write(text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

func TestBusyboxRunsItsTools(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "busybox")
	image, err := carried.Busybox(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if got := mustRunDocker(t, "run", "--rm", "--network", "none", pushAndPull(t, image), "sh", "-c", "echo hello | tr a-z A-Z"); got != "HELLO" {
		t.Errorf("output = %q, want HELLO", got)
	}
}

func TestLongGoToolchain(t *testing.T) {
	t.Parallel()
	image, err := carried.Toolchain(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	reference := pushAndPull(t, image)
	t.Run("has a shell, git and cgo", func(t *testing.T) { checkShellGitAndCgo(t, image, reference) })
	t.Run("has a precompiled standard library", func(t *testing.T) { checkPrecompiledStdlib(t, reference) })
}

func checkShellGitAndCgo(t *testing.T, image carried.Image, reference string) {
	t.Helper()
	id := mustRunDocker(t, "create", "--network", "none", "-w", "/src", reference,
		"sh", "-c", "git init -q && GOCACHE=/cache/build go run -trimpath "+goflags.NoDWARF+" -ldflags=-extldflags=-static main.go")
	t.Cleanup(func() { _, _ = tryRunDocker(t, "rm", "-f", id) })
	dir := t.TempDir()
	program := "package main\n\nimport \"C\"\nimport \"runtime\"\n\nfunc main() { print(runtime.Version()) }\n"
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRunDocker(t, "cp", dir+"/.", id+":/src")
	want := "go" + image.Reference[strings.LastIndex(image.Reference, ":")+1:]
	if got := mustRunDocker(t, "start", "-a", id); !strings.HasPrefix(got, want) {
		t.Errorf("output = %q, want %q", got, want)
	}
}

// checkPrecompiledStdlib checks that the Go toolchain image has a precompiled standard library: building a
// program that imports net/http must compile only the program's own package.
func checkPrecompiledStdlib(t *testing.T, reference string) {
	t.Helper()
	cache, dir := toolchain.CachePath("build"), t.TempDir()
	for file, text := range map[string]string{
		"go.mod": "module example.com/server\n", "main.go": "package main\n\nimport \"net/http\"\n\nfunc main() { _ = http.ListenAndServe(\"\", nil) }\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	volume := fmt.Sprintf("carried-cache-%d", os.Getpid())
	id := mustRunDocker(t, "create", "--network", "none", "-w", "/src", "-v", volume+":"+cache,
		"-e", "GOCACHE="+cache, "-e", "GOFLAGS=-mod=readonly", "-e", "CGO_ENABLED=0",
		reference, "go", "build", "-v", goflags.TrimPath, goflags.NoDWARF, "-buildvcs=false", "-o", "/dev/null", ".")
	t.Cleanup(func() { _, _ = tryRunDocker(t, "rm", "-f", id); _, _ = tryRunDocker(t, "volume", "rm", volume) })
	mustRunDocker(t, "cp", dir+"/.", id+":/src")
	if got := mustRunDocker(t, "start", "-a", id); got != "example.com/server" {
		t.Errorf("want only the main package to be compiled, got:\n%s", got)
	}
}

func TestLongPostgresSupportsOfficialImageVariables(t *testing.T) {
	t.Parallel()
	image, err := carried.Postgres(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	reference := pushAndPull(t, image)
	password := hex.EncodeToString([]byte(rand.Text()))
	secrets, data := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(secrets, "superuser"), []byte(password), 0o400); err != nil {
		t.Fatal(err)
	}
	id := startContainer(t, "-p", "127.0.0.1::5432", "-v", secrets+":/secrets:ro", "-v", data+":/var/lib/postgresql/data",
		"-e", "POSTGRES_PASSWORD_FILE=/secrets/superuser", "-e", "POSTGRES_USER=boss", "-e", "POSTGRES_DB=shop", reference, "postgres", "-c", "max_connections=23")
	connect := func(user, password, database string) (*pgx.Conn, error) {
		address, err := tryRunDocker(t, "port", id, "5432/tcp")
		if err != nil {
			return nil, fmt.Errorf("%w: %s", err, address)
		}
		return pgx.Connect(t.Context(), fmt.Sprintf("postgres://%s:%s@%s/%s?sslmode=disable", user, password, strings.TrimSpace(address), database))
	}
	try := func() error {
		conn, err := connect("boss", password, "shop")
		if err != nil {
			return err
		}
		defer conn.Close(t.Context())
		_, err = conn.Exec(t.Context(), "CREATE TABLE IF NOT EXISTS kept (n int); INSERT INTO kept VALUES (1)")
		return err
	}
	eventually(t, "first start", try)
	first, err := connect("boss", password, "shop")
	if err != nil {
		t.Fatal(err)
	}
	var connections int
	if err := first.QueryRow(t.Context(), "SELECT current_setting('max_connections')::int").Scan(&connections); err != nil || connections != 23 {
		t.Errorf("max_connections = %d, %v; want 23 from the -c argument", connections, err)
	}
	_ = first.Close(t.Context())
	if conn, err := connect("boss", "wrong", "shop"); err == nil {
		_ = conn.Close(t.Context())
		t.Error("a wrong password was accepted")
	}
	if got := mustRunDocker(t, "exec", id, "sh", "-c", "stat -c %u /proc/1; tr -d '\\0' </proc/1/comm"); !strings.HasPrefix(got, "999\npostgres") {
		t.Errorf("process 1 = %q, want postgres running as user 999", got)
	}
	mustRunDocker(t, "restart", "-t", "30", id)
	eventually(t, "second start", try)
	conn, err := connect("boss", password, "shop")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	var n int
	if err := conn.QueryRow(t.Context(), "SELECT count(*) FROM kept").Scan(&n); err != nil || n != 2 {
		t.Errorf("rows after a restart = %d, %v; want 2", n, err)
	}
}

func TestLongBrokerSupportsOfficialImageVariables(t *testing.T) {
	t.Parallel()
	image, err := carried.Broker(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	id := startContainer(t, "-e", "RABBITMQ_DEFAULT_USER=boss", "-e", "RABBITMQ_DEFAULT_PASS=secret",
		"-e", "RABBITMQ_NODENAME=mesh@localhost", pushAndPull(t, image))
	eventually(t, "start", func() error {
		out, err := tryRunDocker(t, "exec", id, "wget", "-q", "-O-", "http://boss:secret@127.0.0.1:15672/api/whoami")
		if err != nil || !strings.Contains(out, `"administrator"`) {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// This test checks only that mesh-registry starts in an otherwise empty image. The registry module's tests
// cover serving requests.
func TestRegistryImageRuns(t *testing.T) {
	t.Parallel()
	image, err := carried.Registry(testenv.Program(t, "../../../cmd/mesh-registry"))(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if out := mustRunDocker(t, "run", "--rm", "--read-only", pushAndPull(t, image), "--help"); !strings.Contains(out, "--token-key") {
		t.Errorf("help output = %q, want it to mention --token-key", out)
	}
	if _, err := carried.Registry(filepath.Join(t.TempDir(), "none"))(t.Context(), t.TempDir()); err == nil {
		t.Error("Registry succeeded for a missing binary")
	}
}

func TestLongPythonLoadsPrecompiledModules(t *testing.T) {
	t.Parallel()
	image, err := carried.Python(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	out := mustRunDocker(t, "run", "--rm", "--network", "none", pushAndPull(t, image), "python3", "-v", "-c", "import json")
	if !strings.Contains(out, ".pyc matches") || strings.Contains(out, "bytecode is stale") {
		t.Errorf("want valid bytecode, got:\n%s", out)
	}
}
