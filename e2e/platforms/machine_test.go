//go:build platforms

package platforms

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	checkout = "../.."
	caBundle = "/etc/ssl/certs/ca-certificates.crt"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// debian13 returns the cached root file system of Debian 13, and builds it on first use. If packages are named, it has only those.
func debian13(t *testing.T, packages ...string) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Fatal("the platform tests require root")
	}
	return run(t, exec.CommandContext(t.Context(), checkout+"/scripts/debian-root", append([]string{"trixie"}, packages...)...))
}

// run returns a command's standard output, and fails the test if the command fails. With -v, both outputs
// appear as they are written.
func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stdout bytes.Buffer
	log := t.Output()
	cmd.Stdout, cmd.Stderr = io.MultiWriter(&stdout, log), log
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v", cmd.Args[len(cmd.Args)-1], err)
	}
	return strings.TrimSpace(stdout.String())
}

// machine is the only machine of a lab.
type machine struct {
	*lab.Machine
	t   *testing.T
	lab *lab.Lab
}

// startMachine boots a machine from a root file system, or from this machine's if system is "". It has this
// machine's Go installation, caches and CA certificates.
func startMachine(t *testing.T, system string) machine {
	t.Helper()
	programs := t.TempDir()
	for _, name := range []string{"mesh", "mesh-host", "mesh-registry", "mesh-genesis", "mesh-lab"} {
		if err := testenv.InstallPrograms(programs, filepath.Join(checkout, "cmd", name)); err != nil {
			t.Fatal(err)
		}
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	goDirs := run(t, exec.CommandContext(t.Context(), "go", "env", "GOROOT", "GOCACHE", "GOMODCACHE"))
	l, err := lab.Up(t.Context(), lab.Config{
		Name: fmt.Sprintf("platforms-%d", os.Getpid()), Machines: 1, Programs: programs, Checkout: checkout, Owned: true, Out: t.Output(),
		System: system, Shared: append(strings.Split(goDirs, "\n"), filepath.Join(cache, "mesh")),
	})
	if l != nil {
		t.Cleanup(func() {
			if err := l.Down(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	m := machine{Machine: l.Machines()[0], t: t, lab: l}
	run(t, exec.CommandContext(t.Context(), "cp", caBundle, m.Path(caBundle)))
	return m
}

// shell runs a script on the machine and returns its standard output.
func (m machine) shell(script string) string {
	m.t.Helper()
	cmd := m.Command(m.t.Context(), "bash", "-euo", "pipefail", "-c", script)
	for _, name := range []string{"GOPROXY", "GONOSUMDB", "GOCACHE", "GOMODCACHE", "XDG_CACHE_HOME", "HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"} {
		if value, set := os.LookupEnv(name); set {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	return run(m.t, cmd)
}

// waitFor repeats a command on the machine until it succeeds.
func (m machine) waitFor(command string) {
	m.t.Helper()
	m.shell("until " + command + "; do [ $SECONDS -lt 180 ]; sleep 0.5; done")
}

// reboot cuts the machine's power and starts it again.
func (m machine) reboot() {
	m.t.Helper()
	if err := m.Kill(); err != nil {
		m.t.Fatal(err)
	}
	if err := m.Start(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
}

// shareGoCache lets the builder of the named node use this machine's Go build cache.
func (m machine) shareGoCache(node string) {
	m.t.Helper()
	docker := func(args ...string) *exec.Cmd { return m.Command(m.t.Context(), "docker", args...) }
	if err := testenv.ShareGoCache(m.t.Context(), node, docker); err != nil {
		m.t.Fatal(err)
	}
}
