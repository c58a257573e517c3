package testenv

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// EngineVariable is the environment variable that selects a container engine for tests, as unix:///path.
const EngineVariable = "MESH_TEST_DOCKER"

// noEngine is the value of [EngineVariable] on a machine where dockerd fails although the tests have its capabilities.
const noEngine = "none"

// ContainerdStore is the value of [EngineVariable] that makes [Engine] return [RecentDocker] with that image store.
const ContainerdStore = "containerd"

// defaultEngine is the address of the machine's Docker daemon.
const defaultEngine = "unix:///var/run/docker.sock"

// Engine returns the address of a Docker-compatible engine. It tries the environment variable
// [EngineVariable] first, then the machine's engine, and finally starts a dockerd. Tests share the engine, so
// they must use unique names and clean up.
func Engine(t testing.TB) string {
	t.Helper()
	RequirePrivileges(t)
	if os.Getenv(EngineVariable) == ContainerdStore {
		return RecentDocker(t, ContainerdStore)
	}
	// Under go test ./..., each package would start a daemon, and they would assign the same addresses on one bridge.
	if !SelectedByName() && os.Getenv(EngineVariable) == "" && pingEngine(t.Context(), defaultEngine) != nil {
		t.Skip("no container engine is running; make test-all and go test -run start one")
	}
	return servers.engine.getOrStart(t, func(ctx context.Context) (string, error) {
		if address := os.Getenv(EngineVariable); address != "" {
			if err := pingEngine(ctx, address); err != nil {
				return "", fmt.Errorf("connect to the container engine in $%s: %w", EngineVariable, err)
			}
			return address, nil
		}
		if pingEngine(ctx, defaultEngine) == nil {
			return defaultEngine, nil
		}
		return startEngine(ctx)
	})
}

// BridgeAddress returns the machine's address on Engine's bridge, which both containers and tests can reach.
func BridgeAddress(t testing.TB) string {
	t.Helper()
	Engine(t)
	address, ok := foundation.BridgeAddress()
	if !ok {
		t.Fatal("testenv: the engine has no bridge")
	}
	return address
}

func startEngine(ctx context.Context) (string, error) {
	dockerd, err := exec.LookPath("dockerd")
	if err != nil {
		return "", errors.New("no container engine is running and dockerd is not installed; install it with: apt install docker.io")
	}
	dir, err := servers.tempDir("docker")
	if err != nil {
		return "", err
	}
	address := "unix://" + filepath.Join(dir, "s.sock")
	server, err := servers.startProcess(foundation.Command{Exec: dockerd, Dir: dir, Env: os.Environ(), Args: dockerDaemonArgs(dir, address)}, syscall.SIGTERM)
	if err != nil {
		return "", err
	}
	return address, server.waitReady(ctx, func(ctx context.Context) error { return waitForEngine(ctx, address) })
}

func dockerDaemonArgs(dir, address string) []string {
	return []string{
		"--host=" + address, "--data-root=" + filepath.Join(dir, "data"), "--exec-root=" + filepath.Join(dir, "exec"),
		"--pidfile=" + filepath.Join(dir, "pid"),
	}
}

// ShareLoopback lets a container engine that runs in its own network namespace reach a test server on
// 127.0.0.1:port. It forwards that port until the test ends. It does nothing if the engine is not isolated.
func ShareLoopback(t testing.TB, engine string, port int) {
	t.Helper()
	pid, isolated := servers.isolatedEngines.Load(engine)
	if !isolated {
		return
	}
	address := "127.0.0.1:" + strconv.Itoa(port)
	listener, err := openInNamespace(fmt.Sprintf("/proc/%d/ns/net", pid), func() (net.Listener, error) { return net.Listen("tcp", address) })
	must(t, err)
	startRelayOnListener(t, listener, address)
}

// PrivateEngine is a dockerd for a single test, which is free to kill it. It runs in separate Linux
// namespaces, so that it does not take over the network bridge of the machine's own dockerd.
type PrivateEngine struct{ Address, dockerd string }

// privateScript runs as PID 1 in a PrivateEngine's namespaces, and restarts dockerd when it exits. Download
// retries are off, because they delay the error of an interrupted pull by over a minute.
const privateScript = `ip link set lo up
while :; do
  rm -f "$0/pid" "$0/exec/containerd/containerd.pid"
  "$@" --max-download-attempts=1 &
  wait $!
done`

// NewPrivateEngine starts an engine, and kills it and its containers after the test.
func NewPrivateEngine(t testing.TB) *PrivateEngine {
	t.Helper()
	RequirePrivileges(t)
	dockerd, err := exec.LookPath("dockerd")
	if err != nil {
		t.Skip("a private engine requires dockerd")
	}
	dir, err := servers.tempDir("docker")
	must(t, err)
	e := &PrivateEngine{Address: "unix://" + filepath.Join(dir, "s.sock"), dockerd: dockerd}
	server, err := servers.startProcess(foundation.Command{
		Exec: "unshare", Dir: dir, Env: os.Environ(),
		Args: append([]string{
			"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "/bin/sh", "-c", privateScript, dir, dockerd,
		}, dockerDaemonArgs(dir, e.Address)...),
	}, syscall.SIGKILL)
	must(t, err)
	t.Cleanup(server.kill)
	servers.isolatedEngines.Store(e.Address, server.cmd.Process.Pid)
	e.waitReady(t)
	return e
}

func (e *PrivateEngine) waitReady(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	must(t, waitForEngine(ctx, e.Address))
}

// Restart kills the engine and waits until it is running again.
func (e *PrivateEngine) Restart(t testing.TB) {
	t.Helper()
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range names {
		if line, _ := os.ReadFile(name); strings.HasPrefix(string(line), e.dockerd+"\x00--host="+e.Address+"\x00") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
			must(t, syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	e.waitReady(t)
}

// waitForEngine polls until the engine responds.
func waitForEngine(ctx context.Context, address string) error {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		err := pingEngine(ctx, address)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		case <-ticker.C:
		}
	}
}

func pingEngine(ctx context.Context, address string) error {
	if !strings.HasPrefix(address, "unix://") {
		return fmt.Errorf("container engine address %s does not start with unix://", address)
	}
	transport := engineTransport(address)
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine/_ping", nil)
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("engine ping returned %s", response.Status)
	}
	return nil
}

// engineTransport sends every request to the engine at address, regardless of the URL's host.
func engineTransport(address string) *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(address, "unix://"))
	}}
}

// StartEngineProxy runs a proxy in front of a container engine until the test ends, and returns the proxy's
// address. newHandler receives a reverse proxy to the engine and returns the handler to serve, so a test can
// intercept requests.
func StartEngineProxy(t testing.TB, address string, newHandler func(engine *httputil.ReverseProxy) http.Handler) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "eng") // not t.TempDir: the path of a socket must be short
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "s")
	listener, err := net.Listen("unix", socket)
	must(t, err)
	transport := engineTransport(address)
	engine := &httputil.ReverseProxy{Transport: transport, FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: "engine"})
	}}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: newHandler(engine)}} //nolint:gosec // private test socket
	server.Start()
	t.Cleanup(func() { server.CloseClientConnections(); server.Close(); transport.CloseIdleConnections() })
	return "unix://" + socket
}
