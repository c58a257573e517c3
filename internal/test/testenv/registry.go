package testenv

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// RegistryConfig configures a [DockerRegistry]. All files are PEM.
type RegistryConfig struct {
	Dir         string // storage directory; "" creates a temporary one
	Certificate string // server certificate file
	Key         string // server key file
	TokenRoots  string // file of CAs for verifying tokens; "" disables authentication
}

// TokenIssuer and TokenService are the issuer and audience that a [DockerRegistry] requires in tokens.
const (
	TokenIssuer  = "mesh"
	TokenService = "mesh"
)

// DockerRegistry is a running instance of Debian's docker-registry (Distribution 2.8), the same server as in
// Docker Hub's "registry" image.
type DockerRegistry struct {
	Address string // 127.0.0.1:port
	Dir     string // storage directory
	process *process
}

// StartDockerRegistry starts a registry and stops it after the test.
func StartDockerRegistry(t testing.TB, config RegistryConfig) *DockerRegistry {
	t.Helper()
	SkipShort(t)
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	registry, err := startDockerRegistry(ctx, config)
	if registry != nil {
		t.Cleanup(registry.process.kill)
	}
	if err != nil {
		t.Fatalf("testenv: docker-registry: %v", err)
	}
	return registry
}

// Signal sends a signal to the running program, SIGSTOP and SIGCONT for instance.
func (r *DockerRegistry) Signal(signal syscall.Signal) error {
	return r.process.cmd.Process.Signal(signal)
}

// Kill stops the registry and leaves its storage directory in place.
func (r *DockerRegistry) Kill() { r.process.kill() }

// Output returns the end of the registry's log.
func (r *DockerRegistry) Output() string { return r.process.output.String() }

func startDockerRegistry(ctx context.Context, config RegistryConfig) (*DockerRegistry, error) {
	program, err := exec.LookPath("docker-registry")
	if err != nil {
		return nil, fmt.Errorf("%w; install it with: apt-get install docker-registry", err)
	}
	dir, err := servers.tempDir("registry")
	if err != nil {
		return nil, err
	}
	free, err := reservePorts(1)
	if err != nil {
		return nil, err
	}
	r := &DockerRegistry{Address: fmt.Sprintf("127.0.0.1:%d", free[0]), Dir: config.Dir}
	if r.Dir == "" {
		r.Dir = filepath.Join(dir, "store")
	}
	file := filepath.Join(dir, "config.yml")
	if err := os.WriteFile(file, config.renderYAML(r), 0o600); err != nil {
		return nil, err
	}
	r.process, err = servers.startProcess(foundation.Command{
		Exec: program, Args: []string{"serve", file}, Dir: dir, Env: []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir},
	}, syscall.SIGKILL)
	if err != nil {
		return nil, err
	}
	return r, r.process.waitReady(ctx, r.waitListening)
}

func (c RegistryConfig) renderYAML(r *DockerRegistry) []byte {
	text := fmt.Sprintf(`version: 0.1
log: {level: warn}
storage:
  filesystem: {rootdirectory: %q}
  delete: {enabled: true}
  redirect: {disable: true}
http:
  addr: %q
  relativeurls: true
  tls: {certificate: %q, key: %q}
`, r.Dir, r.Address, c.Certificate, c.Key)
	if c.TokenRoots != "" {
		text += fmt.Sprintf("auth:\n  token: {realm: %q, service: %q, issuer: %q, rootcertbundle: %q}\n",
			"https://"+r.Address+"/v2/", TokenService, TokenIssuer, c.TokenRoots)
	}
	return []byte(text)
}

func (r *DockerRegistry) waitListening(ctx context.Context) error {
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", r.Address)
		if err == nil {
			return conn.Close()
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the registry to listen: %w: %w", context.Cause(ctx), err)
		case <-ticker.C:
		}
	}
}
