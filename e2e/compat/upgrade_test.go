//go:build compat

package compat

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// nodeTimeout allows a node to be noticed as silent, or to reconnect and upgrade.
const nodeTimeout = 5 * time.Minute

func TestPreviousReleaseUpgradesUnderRequestsAndRestores(t *testing.T) {
	f := installPreviousRelease(t)
	f.deployWeb()
	containers := f.webContainers()
	old := f.status()
	f.run(f.m1, "mesh backup key >/srv/recovery.key; mesh backup -o /srv/mesh.backup")
	must(t, f.m3.Cut(t.Context()))
	f.useCheckout(buildCurrentCheckout(t))
	f.await("m3 is silent", func(now meshStatus) bool { return now.node("m3").State == api.NodeSilent })

	f.underRequests(f.upgrade, f.m1, f.m2)
	upgraded := f.status()
	for _, module := range []string{"catalogue", "controller", "builder"} {
		upgraded.assertReplaced(t, old, module, "m1")
	}
	for _, node := range []string{"m1", "m2"} {
		assertEqual(t, "host on "+node, upgraded.node(node).Host, upgraded.module("host").BuiltFrom)
		upgraded.assertReplaced(t, old, "ingress", node)
	}

	must(t, f.m3.Heal(t.Context()))
	f.await("m3 has upgraded its host", func(now meshStatus) bool {
		m3 := now.node("m3")
		return m3.Host == now.module("host").BuiltFrom && m3.Applied == m3.Pushed
	})
	f.underRequests(f.upgrade, f.m1, f.m2, f.m3)
	f.status().assertReplaced(t, old, "ingress", "m3")
	assertEqual(t, "containers after the upgrade", f.webContainers(), containers)

	f.restore()
	restored := f.status()
	for _, module := range []string{"catalogue", "controller", "builder"} {
		restored.assertReplaced(t, old, module, "m1")
	}
	assertEqual(t, "restored controller", restored.Version, restored.module("controller").BuiltFrom)
	f.run(f.m1, "mesh build --behind; mesh push --behind --yes")
	f.upgrade()
	f.underRequests(func() { f.run(f.m1, "mesh behind --exit-code") }, f.m1, f.m2, f.m3)
}

// fleet is a mesh of three lab machines. Its hosts are the installed programs, as after a package's installation.
type fleet struct {
	t          *testing.T
	m1, m2, m3 *lab.Machine
	git        *lab.Machine
	prelude    string // precedes each script
}

func installPreviousRelease(t *testing.T) *fleet {
	labtest.SkipIfUnavailable(t)
	l, err := lab.Up(t.Context(), lab.Config{
		Name: fmt.Sprintf("compat-%d", os.Getpid()), Machines: 3, Owned: true, Out: t.Output(),
		Checkout: testenv.ReleasedCheckout(t, testenv.Version6), Shared: []string{repositoryRoot(t)},
	})
	must(t, err)
	t.Cleanup(func() { must(t, l.Down(context.Background())) })
	must(t, l.InstallMesh(t.Context()))
	machine := func(name string) *lab.Machine {
		m, err := l.Machine(name)
		must(t, err)
		return m
	}
	f := &fleet{t: t, m1: machine("m1"), m2: machine("m2"), m3: machine("m3"), git: machine("git")}
	t.Cleanup(f.logStatusIfFailed)
	f.shareGoCaches()
	return f
}

// shareGoCaches lets the builder use this machine's caches, which saves minutes.
func (f *fleet) shareGoCaches() {
	f.run(f.m1, `share() { docker volume create --opt type=none --opt o=bind --opt "device=$2" "mesh-m1-go-$1"; }
share build "$1"; share mod "$2"`, strings.Fields(mustRun(f.t, ".", "go", "env", "GOCACHE", "GOMODCACHE"))...)
}

func (f *fleet) run(m *lab.Machine, script string, args ...string) string {
	f.t.Helper()
	var stderr strings.Builder
	cmd := m.Command(f.t.Context(), "sh", append([]string{"-ec", f.prelude + script, "sh"}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		f.t.Fatalf("on %s: %s: %v\n%s%s", m.Name, script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func (f *fleet) logStatusIfFailed() {
	if !f.t.Failed() {
		return
	}
	const script = `for command in status doctor "node show m1" "node show m3"; do mesh --timeout 30s $command; done`
	out, _ := f.m1.Command(context.Background(), "sh", "-c", f.prelude+script).CombinedOutput()
	f.t.Logf("%s", out)
}

// useCheckout runs the later scripts in a checkout, with its programs.
func (f *fleet) useCheckout(c checkout) {
	f.prelude = fmt.Sprintf(`cd '%s'; PATH="$PWD/bin:$PATH"; DIR=/srv/mesh; `, c)
}

// upgrade runs the guide's command for a checkout.
func (f *fleet) upgrade() {
	command, err := testenv.CodeBlockFrom("../../docs/operations/upgrade.md", "bin/mesh-genesis upgrade")
	must(f.t, err)
	f.t.Log(f.run(f.m1, "exec 2>&1\n"+command))
}

// restore replaces the first machine's installation from the previous release's backup.
func (f *fleet) restore() {
	f.run(f.m1, "mesh-genesis uninstall --dir $DIR --yes")
	f.shareGoCaches()
	f.t.Log(f.run(f.m1, "mesh-genesis restore --dir $DIR --file /srv/mesh.backup --key-file /srv/recovery.key --offline 2>&1"))
}

// deployWeb gives each node an ingress and the application of testdata/web.txtar.
func (f *fleet) deployWeb() {
	archive, err := txtar.ParseFile("testdata/web.txtar")
	must(f.t, err)
	files, err := txtar.FS(archive)
	must(f.t, err)
	must(f.t, os.CopyFS(f.git.Path("/srv/web"), files))
	url := "http://" + f.git.Address + "/web.git"
	f.run(f.git, `cd /srv/web; git init -q --initial-branch=main; git add -A; git commit -qm 'Add the page'; git push -q "$1" main`, url)
	f.run(f.m1, `mesh repo add "$1"; mesh repo refresh
for module in ingress web; do mesh assign $module --node m1 --node m2 --node m3; mesh deploy $module --soak 0 --yes; done`, url)
}

// webContainers returns the IDs and start times of the application's containers.
func (f *fleet) webContainers() (lines string) {
	for _, m := range []*lab.Machine{f.m1, f.m2, f.m3} {
		lines += f.run(m, `docker inspect --format '{{.Id}} {{.State.StartedAt}}' $(docker ps --quiet --filter label=mesh.module=web)`) + "\n"
	}
	return lines
}

// underRequests calls action while clients use the machines' ingresses, with new and with kept connections. No request may fail.
func (f *fleet) underRequests(action func(), machines ...*lab.Machine) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(f.run(f.m1, "mesh cert ca")))
	ctx, stop := context.WithCancel(f.t.Context())
	var clients sync.WaitGroup
	var sent, failed atomic.Int64
	defer func() {
		stop()
		clients.Wait()
		f.t.Logf("%d of %d requests failed", failed.Load(), sent.Load())
	}()
	for _, m := range machines {
		for _, keepAlive := range []bool{false, true} {
			client := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{
				DisableKeepAlives: !keepAlive,
				TLSClientConfig:   &tls.Config{RootCAs: roots},
				DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
					return new(net.Dialer).DialContext(ctx, network, m.Address+":443")
				},
			}}
			clients.Go(func() {
				defer client.CloseIdleConnections()
				for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) { // sets the request rate
					sent.Add(1)
					if err := getPage(client); err != nil && failed.Add(1) <= 5 {
						f.t.Errorf("%s, request to %s: %v", time.Now().Format(time.StampMilli), m.Name, err)
					}
				}
			})
		}
	}
	action()
}

func getPage(client *http.Client) error {
	response, err := client.Get("https://web.example.org/page")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if string(page) != "hello\n" {
		return fmt.Errorf("response = %s %q, want the page", response.Status, page)
	}
	return nil
}

type meshStatus struct{ api.Status }

func (f *fleet) status() (status meshStatus) {
	f.t.Helper()
	must(f.t, testenv.DecodeJSON(f.run(f.m1, "mesh status -o json"), &status.Status))
	return status
}

func (f *fleet) await(what string, holds func(meshStatus) bool) {
	f.t.Helper()
	testenv.Eventually(f.t, nodeTimeout, what, func() bool {
		time.Sleep(2 * time.Second) // each poll starts a program
		return holds(f.status())
	})
}

func (s meshStatus) node(name string) api.Node {
	return s.Nodes[slices.IndexFunc(s.Nodes, func(n api.Node) bool { return n.Name == name })]
}

func (s meshStatus) module(name string) api.ModuleStatus {
	return s.Modules[slices.IndexFunc(s.Modules, func(m api.ModuleStatus) bool { return m.Module == name })]
}

// assertReplaced checks that a node runs the newest build of a module, and that this differs from an earlier one.
func (s meshStatus) assertReplaced(t *testing.T, before meshStatus, module, node string) {
	t.Helper()
	modules := s.node(node).Modules
	got := modules[slices.IndexFunc(modules, func(m api.NodeModule) bool { return m.Module == module })].Running
	if want, old := s.module(module).Digest, before.module(module).Digest; got != want || got == old {
		t.Errorf("%s on %s = %s, want %s, and not the old %s", module, node, got, want, old)
	}
}
