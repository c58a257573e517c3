package main

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// These environment variables make the test binary run as mesh-host, or as the declared test service.
const (
	asHostEnv    = "as-mesh-host"
	asServiceEnv = "as-service"
)

func TestMain(m *testing.M) {
	if address := os.Getenv(asServiceEnv); address != "" {
		listen(address)
	}
	if len(os.Args) > 1 && os.Getenv(asHostEnv) != "" {
		main()
		return
	}
	os.Exit(testenv.Wrap(m).Run())
}

// listen accepts and closes connections until the process is killed.
func listen(address string) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	for {
		if conn, err := l.Accept(); err == nil {
			_ = conn.Close()
		}
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runMeshHost runs mesh-host with a strict umask and returns its output.
func runMeshHost(t testing.TB, args ...string) (string, error) {
	t.Helper()
	// Set asHostEnv with env(1). Its name contains dashes, so the shell would drop it from an inherited
	// environment.
	cmd := exec.Command("sh", append([]string{"-c", `umask 077; exec env ` + asHostEnv + `=1 "$0" "$@"`, os.Args[0]}, args...)...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func mustRunHost(t testing.TB, args ...string) string {
	t.Helper()
	out, err := runMeshHost(t, args...)
	if err != nil {
		t.Fatalf("mesh-host %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func TestHostLifecycle(t *testing.T) {
	root := t.TempDir()
	var public host.PublicIdentity
	check(t, json.Unmarshal([]byte(mustRunHost(t, "init", "--root", root, "--name", "n1")), &public))
	if public.Node != "n1" || len(public.Identity) != ed25519.PublicKeySize || public.Fingerprint != pki.KeyFingerprint(public.Sealing) {
		t.Errorf("init output = %+v, want n1's public keys and fingerprint", public)
	}
	key, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	layout := host.NewLayout(root)
	check(t, host.SaveConfig(layout.ConfigFile(), host.Config{Mesh: "test", Node: "n1", DeclarationKey: key}))

	port := testenv.FreePort(t)
	d := testDeclaration(port)
	check(t, pki.SignDeclaration(private, &d))
	file := filepath.Join(root, "declaration.json")
	data, err := json.Marshal(d)
	check(t, err)
	check(t, os.WriteFile(file, data, 0o600))

	if out := mustRunHost(t, "plan", "--root", root, "--file", file); !strings.Contains(out, "create file m/f") {
		t.Errorf("plan output = %q, want the file to be created", out)
	}
	if _, err := os.Stat(filepath.Join(root, "etc")); err == nil {
		t.Error("a plan changed something")
	}
	if out := mustRunHost(t, "apply", "--root", root, "--file", file); !strings.Contains(out, "applied") {
		t.Errorf("apply output = %q, want applied", out)
	}
	if info, err := os.Stat(filepath.Join(root, "etc")); err != nil || info.Mode().Perm() != 0o755 {
		t.Errorf("stat etc = %v, %v, want mode 0755", info, err)
	}
	serviceResponds := func() bool {
		conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err == nil {
			conn.Close()
		}
		return err == nil
	}
	if !serviceResponds() {
		t.Error("the service stopped when apply exited")
	}

	mustRunHost(t, "run", "--root", root, "--detach")
	t.Cleanup(func() { _, _ = runMeshHost(t, "stop", "--root", root, "--services") })
	if out, err := runMeshHost(t, "run", "--root", root); err == nil || !strings.Contains(out, "already running") {
		t.Errorf("second host = %v %s, want an already running error", err, out)
	}
	if out := mustRunHost(t, "status", "--root", root); !strings.Contains(out, "generation 1 applied") ||
		!strings.Contains(out, "running    service    m/s") {
		t.Errorf("status output = %q, want generation 1 applied and the service running", out)
	}
	if out := mustRunHost(t, "plan", "--root", root); !strings.Contains(out, "nothing to do") {
		t.Errorf("plan output = %q, want nothing to do", out)
	}
	d.Generation, d.Resources[0].Content = 2, &[]string{"two"}[0]
	check(t, pki.SignDeclaration(private, &d))
	data, err = json.Marshal(d)
	check(t, err)
	check(t, os.WriteFile(file, data, 0o600))
	mustRunHost(t, "apply", "--root", root, "--file", file)
	if got, _ := os.ReadFile(filepath.Join(root, "etc/mesh/m/f")); string(got) != "two" {
		t.Errorf("file content = %q, want two", got)
	}

	// Services survive a SIGKILL of the host.
	var runner struct{ Pid int }
	text, err := os.ReadFile(filepath.Join(layout.State, "host.pid"))
	check(t, err)
	check(t, json.Unmarshal(text, &runner))
	check(t, syscall.Kill(runner.Pid, syscall.SIGKILL))
	deadline := time.Now().Add(10 * time.Second)
	for errors.Is(syscall.Kill(runner.Pid, 0), nil) && time.Now().Before(deadline) {
		if _, err := runMeshHost(t, "stop", "--root", root); err == nil {
			break
		}
	}
	if !serviceResponds() {
		t.Error("the service stopped when the host was killed")
	}
	mustRunHost(t, "run", "--root", root, "--detach")
	if out := mustRunHost(t, "status", "--root", root); !strings.Contains(out, "generation 2 applied") {
		t.Errorf("status output = %q, want generation 2 applied", out)
	}
	mustRunHost(t, "stop", "--root", root)
	if !serviceResponds() {
		t.Error("the service stopped when the host was stopped")
	}
	if out, err := runMeshHost(t, "stop", "--root", root, "--images"); err == nil || !strings.Contains(out, "requires --services") {
		t.Errorf("stop --images = %v %s, want an error about --services", err, out)
	}
	if out := mustRunHost(t, "stop", "--root", root, "--services", "--images"); !strings.Contains(out, "services stopped") {
		t.Errorf("stop output = %q, want services stopped", out)
	}
	if serviceResponds() {
		t.Error("the service is still running after stop --services")
	}
}

// A detached host must not inherit file descriptors. It would otherwise keep holding, for example, the
// caller's file lock.
func TestDetachedHostInheritsNoFiles(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	key, _, err := ed25519.GenerateKey(nil)
	check(t, err)
	check(t, host.SaveConfig(host.NewLayout(root).ConfigFile(), host.Config{Mesh: "test", Node: "n1", DeclarationKey: key}))
	pipeReader, pipeWriter, err := os.Pipe()
	check(t, err)
	defer pipeReader.Close()
	start := exec.Command(os.Args[0], "run", "--root", root, "--detach")
	start.Env, start.ExtraFiles = append(os.Environ(), asHostEnv+"=1"), []*os.File{pipeWriter}
	out, err := start.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Cleanup(func() { mustRunHost(t, "stop", "--root", root) })
	check(t, pipeWriter.Close())
	check(t, pipeReader.SetReadDeadline(time.Now().Add(10*time.Second)))
	if _, err := pipeReader.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read from the inherited pipe = %v, want EOF", err)
	}
	// Starting the host again must not leave a second process waiting for the state directory's lock.
	first := host.Running(host.NewLayout(root))
	if again := mustRunHost(t, "run", "--root", root, "--detach"); first == 0 || !strings.Contains(again, fmt.Sprintf("PID %d;", first)) {
		t.Errorf("second start does not report running host %d: %s", first, again)
	}
}

// testDeclaration declares a file and a service that runs this test binary.
func testDeclaration(port int) schema.Declaration {
	one := "one"
	return schema.Declaration{
		Schema: schema.Version, Node: "n1", Epoch: 1, Generation: 1, Modules: map[string]string{},
		Resources: []schema.Resource{
			{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: &one},
			{
				ID: "m/s", Type: schema.TypeService, Exec: os.Args[0],
				Env:    map[string]string{asServiceEnv: fmt.Sprintf("127.0.0.1:%d", port)},
				Health: &schema.Health{TCP: fmt.Sprintf("127.0.0.1:%d", port)},
			},
		},
		Host:      schema.HostSection{Config: map[string]json.RawMessage{}, Telemetry: map[string]json.RawMessage{}, Access: map[string]json.RawMessage{}},
		Devices:   schema.DeviceSection{Assignments: []json.RawMessage{}},
		Instances: []json.RawMessage{},
		Site:      schema.SiteSection{CacheImages: []string{}},
	}
}
