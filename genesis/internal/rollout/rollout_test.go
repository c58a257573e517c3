package rollout

import (
	"context"
	"encoding/json"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// fakeMesh returns fixed responses, and records the commands of an upgrade.
type fakeMesh struct {
	modules  []api.ModuleStatus
	nodes    []api.Node
	plan     []api.NodePlan
	failing  string   // a command that fails
	packaged []string // the modules whose programs the release has
	backups  api.BackupStatus
	all      bool
	after    map[string]func() // the effects of commands
	commands []string
	out      strings.Builder
}

// newFakeMesh has a control plane on n1 and n2, a builder of another architecture, and one node each that is up, down
// and without the module host.
func newFakeMesh() *fakeMesh {
	m := &fakeMesh{nodes: []api.Node{
		{Name: "n1"}, {Name: "n2"}, {Name: "ci"}, {Name: "up"}, {Name: "down", State: api.NodeSilent}, {Name: "packaged"},
	}}
	for name, nodes := range map[string][]string{
		controller: {"n1", "n2"}, catalogue: {"n1", "n2"}, builder: {"ci", "n1"}, registry: {"n2"}, host: {"ci", "down", "n2", "up"},
	} {
		m.modules = append(m.modules, api.ModuleStatus{Module: name, Repository: "mesh.git", Nodes: nodes})
	}
	m.modules = append(m.modules, api.ModuleStatus{Module: "ingress", Repository: "mesh.git", State: "behind", Nodes: []string{"up"}})
	return m
}

func (m *fakeMesh) Post(_ context.Context, path string, body []byte) ([]byte, error) {
	agent := schema.Agent{Platform: "linux/" + runtime.GOARCH}
	if strings.Contains(string(body), `"ci"`) {
		agent.Platform = "linux/riscv64"
	}
	return json.Marshal(map[string]any{
		api.ModuleList.Path():       api.ModuleListOut{Modules: m.modules},
		api.NodeList.Path():         api.NodeListOut{Nodes: m.nodes},
		api.NodeShow.Path():         api.NodeShowOut{Agent: agent},
		api.DeliveryPlan.Path():     api.PlanOut{Nodes: m.plan},
		api.BackupStatusShow.Path(): m.backups,
	}[path])
}

func (m *fakeMesh) upgrade(ctx context.Context, goImage string) error {
	run := func(_ context.Context, args ...string) error {
		m.commands = append(m.commands, strings.Join(args, " "))
		if effect := m.after[strings.Join(args, " ")]; effect != nil {
			effect()
		}
		if strings.Join(args, " ") == m.failing {
			return errors.New("exit status 4")
		}
		return nil
	}
	importPackaged := func(_ context.Context, modules []string) (remaining []string, _ error) {
		for _, module := range modules {
			if slices.Contains(m.packaged, module) {
				m.commands = append(m.commands, "import "+module)
			} else {
				remaining = append(remaining, module)
			}
		}
		return remaining, nil
	}
	return Upgrade{Controller: m, RunCLI: run, ImportPackaged: importPackaged, All: m.all, Node: "n1", GoImage: goImage, Out: &m.out}.Run(ctx)
}

func TestUpgradeCompilesOnlyModulesWithoutPackagedPrograms(t *testing.T) {
	t.Parallel()
	for all, last := range map[bool][]string{false: nil, true: {"import postgres", "deploy postgres --no-build --timeout=2h"}} {
		m := newFakeMesh()
		m.all, m.packaged = all, []string{catalogue, builder, host, "postgres", "resolver", "mesh-redis"}
		m.modules = append(m.modules,
			api.ModuleStatus{Module: "postgres", Repository: "mesh.git", Digest: "built", Nodes: []string{"n1"}},
			api.ModuleStatus{Module: "shop", Repository: "shop.git", Digest: "built", Nodes: []string{"n1"}},
			api.ModuleStatus{Module: "resolver", Repository: "mesh.git", Digest: "built"},
			api.ModuleStatus{Module: "mesh-redis", Repository: "mesh.git"})
		if err := m.upgrade(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		got := slices.DeleteFunc(m.commands, func(c string) bool {
			return strings.HasPrefix(c, "assign") || (strings.HasPrefix(c, "deploy") && !strings.Contains(c, "postgres"))
		})
		want := append([]string{
			"repo refresh mesh.git", "import catalogue", "import builder", "import host", "build controller --timeout=2h",
			"build registry --no-cache", "import resolver",
		}, last...)
		if !slices.Equal(got, want) {
			t.Errorf("all = %v: commands = %q, want %q", all, got, want)
		}
	}
}

func TestUpgradeAppliesNewControllersDefaultsToControlPlaneOnly(t *testing.T) {
	t.Parallel()
	m := newFakeMesh()
	m.plan = []api.NodePlan{{Changes: []api.Change{{Resource: "shop/server", Action: "recreate"}, {Resource: "catalogue/server", Action: "recreate"}}}}
	if err := m.upgrade(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	got := slices.DeleteFunc(m.commands, func(c string) bool { return !strings.Contains(c, "deploy catalogue") && !strings.Contains(c, "shop") })
	if want := slices.Repeat([]string{strings.Join(deployCommand(catalogue), " ")}, 2); !slices.Equal(got, want) {
		t.Errorf("deploys = %q, want %q", got, want)
	}
}

func TestUpgradeChangesNothingInMeshThatIsNotReady(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*fakeMesh){
		"node n2 is unreachable":     func(m *fakeMesh) { m.nodes[1].State = api.NodeSilent },
		"node ci is unreachable or":  func(m *fakeMesh) { m.nodes[2].Suspended = "maintenance" },
		"controller is pinned on n1": func(m *fakeMesh) { m.plan = []api.NodePlan{{Node: "n1", Pins: map[string]api.Pin{controller: {}}}} },
		"mesh node resume up":        func(m *fakeMesh) { m.nodes[3].Suspended = "maintenance" },
	} {
		m := newFakeMesh()
		change(m)
		if err := m.upgrade(t.Context(), "go@digest"); err == nil || !strings.Contains(err.Error(), want) || len(m.commands) > 0 {
			t.Errorf("error = %v, commands = %q; want %q and no command", err, m.commands, want)
		}
	}
}

func TestUpgradeBacksUpAndDeploysOnlyItsModules(t *testing.T) {
	t.Parallel()
	all := []string{
		"backup run _mesh --timeout=2h",
		"repo refresh mesh.git", "build controller catalogue builder host --timeout=2h",
		"deploy catalogue --no-build --timeout=2h", "deploy controller --no-build --timeout=2h", "deploy builder --no-build --timeout=2h",
		"build registry --no-cache", "deploy registry --no-build --timeout=2h",
		"assign host --node n1", "deploy host --no-build --batch=10% --timeout=2h",
	}
	scheduled := api.BackupStatus{Location: "/backups", Next: time.Now()}
	for _, c := range []struct {
		name, failing string
		backups       api.BackupStatus
		want          []string
	}{
		{name: "scheduled backups", backups: scheduled, want: all},
		{name: "no target", want: all[1:]},
		{name: "paused backups", backups: api.BackupStatus{Location: "/backups"}, want: all[1:]},
		{name: "failed backup", backups: scheduled, failing: all[0], want: all[:1]},
		{name: "failed controller", backups: scheduled, failing: all[4], want: all[:5]},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newFakeMesh()
			m.backups = c.backups
			m.failing = c.failing
			m.plan = []api.NodePlan{{Node: "n1", Changes: []api.Change{{Resource: "shop/server", Action: "recreate"}}}}
			if err := m.upgrade(t.Context(), ""); (err != nil) != (c.failing != "") {
				t.Errorf("error = %v, want one only if a command fails", err)
			}
			if !slices.Equal(m.commands, c.want) {
				t.Errorf("commands = %q, want %q", m.commands, c.want)
			}
		})
	}
}
