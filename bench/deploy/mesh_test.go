package deploy

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

var programs = []string{"mesh", "mesh-genesis", "mesh-host", "mesh-registry"}

// mesh is an installed mesh of one node, with an ingress.
type mesh struct {
	version  string
	checkout string // has the programs in bin/
	dir      string
	engine   string
	sites    string // has a directory for each module
	visitor  *http.Client
}

func installRelease(b *testing.B, commit string) *mesh {
	return install(b, commit, testenv.ReleasedCheckout(b, commit, programs...))
}

func installCurrent(b *testing.B) *mesh {
	root, err := filepath.Abs("../..")
	must(b, err)
	_, err = output(exec.Command("make", "-C", root, "build", "PROGRAMS="+strings.Join(programs, " ")))
	must(b, err)
	return install(b, "current", root)
}

func install(b *testing.B, version, checkout string) *mesh {
	if os.Getuid() != 0 {
		b.Skip("installing a mesh requires root")
	}
	parent, err := os.MkdirTemp("/var/tmp", "bench") // not b.TempDir, which the postgres user cannot access
	must(b, err)
	b.Cleanup(func() { must(b, os.RemoveAll(parent)) })
	must(b, os.Chmod(parent, 0o711))
	m := &mesh{version: version, checkout: checkout, dir: filepath.Join(parent, "mesh"), engine: testenv.Engine(b), sites: b.TempDir()}
	genesis := func(args ...string) {
		_, err := output(m.command(checkout, "mesh-genesis", append(args, "--dir", m.dir)...))
		must(b, err)
	}
	b.Cleanup(func() { genesis("uninstall", "--yes") })
	genesis("install", "--node", m.node(), "--engine", m.engine, "--foundation", "processes")
	must(b, testenv.ShareGoCache(b.Context(), m.node(), m.docker))
	m.startIngress(b)
	return m
}

func (m *mesh) node() string { return "bench-" + m.version }

func (m *mesh) startIngress(b *testing.B) {
	plain, secure := strconv.Itoa(testenv.FreePort(b)), strconv.Itoa(testenv.FreePort(b))
	m.run(b, "assign", "ingress", "--node", m.node(), "--set", "http-port="+plain, "--set", "https-port="+secure)
	m.run(b, "deploy", "ingress", "--yes")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(m.run(b, "cert", "ca")))
	m.visitor = &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+secure)
		},
	}}
	b.Cleanup(m.visitor.CloseIdleConnections)
}

func (m *mesh) command(dir, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(m.checkout, "bin", program), args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "MESH_CONTEXT="+filepath.Join(m.dir, "operator.json"))
	return cmd
}

func (m *mesh) docker(args ...string) *exec.Cmd {
	return exec.Command("docker", append([]string{"--host", m.engine}, args...)...)
}

func (m *mesh) run(b *testing.B, args ...string) string {
	b.Helper()
	out, err := output(m.command(m.sites, "mesh", args...))
	must(b, err)
	return out
}

// start runs mesh launch or mesh deploy in a site's directory, in the background.
func (m *mesh) start(command, site string, args ...string) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := output(m.command(filepath.Join(m.sites, site), "mesh", append([]string{command, "--yes"}, args...)...))
		done <- err
	}()
	return done
}

func (m *mesh) writeFile(b *testing.B, site, name, content string) {
	must(b, os.MkdirAll(filepath.Join(m.sites, site), 0o755))
	must(b, os.WriteFile(filepath.Join(m.sites, site, name), []byte(content), 0o644))
}

// get returns a site's page. No request may fail, even during a deploy.
func (m *mesh) get(b *testing.B, site string) string {
	response, err := m.visitor.Get("https://" + site + ".localhost")
	must(b, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	must(b, err)
	if response.StatusCode != http.StatusOK {
		b.Fatalf("%s of %s: status = %s, want 200", site, m.version, response.Status)
	}
	return string(page)
}

func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), nil
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
