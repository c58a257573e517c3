//go:build compat

package compat

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// nodeTimeout allows a node to be noticed as silent, or to reconnect and upgrade.
const nodeTimeout = 5 * time.Minute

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

// mustFail runs a script on the first machine, which must fail with the given text in its output.
func (f *fleet) mustFail(script, want string) {
	f.t.Helper()
	out := f.run(f.m1, "if ("+script+") 2>&1; then echo 'it has succeeded'; fi")
	f.t.Logf("%s\n%s", script, out)
	if !strings.Contains(out, want) || strings.HasSuffix(out, "it has succeeded") {
		f.t.Errorf("%s: want a failure with %q", script, want)
	}
}

func (f *fleet) logStatusIfFailed() {
	if !f.t.Failed() {
		return
	}
	const script = `for command in status doctor "node show m1" "node show m3" "rollout ls"; do mesh --timeout 30s $command; done`
	out, _ := f.m1.Command(context.Background(), "sh", "-c", f.prelude+script).CombinedOutput()
	f.t.Logf("%s", out)
}

// useCheckout runs the later scripts in a checkout, with its programs.
func (f *fleet) useCheckout(c checkout) {
	f.prelude = fmt.Sprintf(`cd '%s'; PATH="$PWD/bin:$PATH"; DIR=/srv/mesh; `, c)
}

// deploySite deploys a new site on every node.
func (f *fleet) deploySite(name string) labtest.Site {
	site := labtest.Site{T: f.t, Name: name, Git: f.git}
	f.run(f.m1, `mesh repo add "$1"; mesh repo refresh`, site.Commit("1"))
	f.deployEverywhere(name)
	return site
}

func (f *fleet) deployEverywhere(module string) {
	f.run(f.m1, `mesh assign "$1" --node m1 --node m2 --node m3; mesh deploy "$1" --soak 0 --yes`, module)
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

// running returns the build of a module that a node runs.
func (s meshStatus) running(module, node string) string {
	modules := s.node(node).Modules
	return modules[slices.IndexFunc(modules, func(m api.NodeModule) bool { return m.Module == module })].Running
}

// assertReplaced checks that a node runs the newest build of a module, and that this differs from an earlier one.
func (s meshStatus) assertReplaced(t *testing.T, before meshStatus, module, node string) {
	t.Helper()
	if got, want, old := s.running(module, node), s.module(module).Digest, before.module(module).Digest; got != want || got == old {
		t.Errorf("%s on %s = %s, want %s, and not the old %s", module, node, got, want, old)
	}
}
