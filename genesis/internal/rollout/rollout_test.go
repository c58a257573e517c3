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
	missing  []string // the paths of the methods that the controller lacks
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

// newFirstReleaseMesh has a controller that can neither deploy nor write scheduled backups.
func newFirstReleaseMesh() *fakeMesh {
	m := newFakeMesh()
	m.missing = []string{api.OperationList.Path(), api.BackupStatusShow.Path()}
	return m
}

func (m *fakeMesh) Post(_ context.Context, path string, body []byte) ([]byte, error) {
	if slices.Contains(m.missing, path) {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "there is no method " + path}
	}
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

func TestUpgradeOfFirstReleasePushesControlPlaneThenHosts(t *testing.T) {
	t.Parallel()
	m := newFirstReleaseMesh()
	// An interrupted upgrade leaves its own changes pending, and a failing application is retried by every push.
	m.plan = []api.NodePlan{{Node: "n2", Changes: []api.Change{
		{Resource: "controller/server", Action: "recreate"}, {Resource: "shop/server", Action: "retry"},
	}}}
	if err := m.upgrade(t.Context(), "go@digest"); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"assign builder --node n1 --set toolchain-go=go@digest", "push ci", "push n1",
		"repo refresh mesh.git", "build controller catalogue builder host --timeout=2h",
		"push n1", "push n2", "push ci",
		"build registry --no-cache", "push n2",
		"assign host --node n1", "push n1", "push --wave=10% --timeout=2h n2 ci up",
	}
	if !slices.Equal(m.commands, want) {
		t.Errorf("commands:\n%s\nwant:\n%s", strings.Join(m.commands, "\n"), strings.Join(want, "\n"))
	}
	for _, want := range []string{"builder on ci is linux/riscv64", "nodes     down:", "hosts     packaged:", "modules   ingress:"} {
		if !strings.Contains(m.out.String(), want) {
			t.Errorf("output does not contain %q:\n%s", want, &m.out)
		}
	}
}

func TestUpgradeCompilesOnlyModulesWithoutPackagedPrograms(t *testing.T) {
	t.Parallel()
	for all, last := range map[bool][]string{false: nil, true: {"import postgres", "deploy postgres --no-build --timeout=2h"}} {
		m := newFirstReleaseMesh()
		m.all, m.packaged = all, []string{catalogue, builder, host, "postgres", "resolver", "mesh-redis"}
		m.modules = append(m.modules,
			api.ModuleStatus{Module: "postgres", Repository: "mesh.git", Digest: "built", Nodes: []string{"n1"}},
			api.ModuleStatus{Module: "shop", Repository: "shop.git", Digest: "built", Nodes: []string{"n1"}},
			api.ModuleStatus{Module: "resolver", Repository: "mesh.git", Digest: "built"},
			api.ModuleStatus{Module: "mesh-redis", Repository: "mesh.git"})
		if err := m.upgrade(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		got := slices.DeleteFunc(m.commands, func(c string) bool { return strings.HasPrefix(c, "push") || strings.HasPrefix(c, "assign") })
		want := append([]string{
			"repo refresh mesh.git", "import catalogue", "import builder", "import host", "build controller --timeout=2h",
			"build registry --no-cache", "import resolver",
		}, last...)
		if !slices.Equal(got, want) {
			t.Errorf("all = %v: commands = %q, want %q", all, got, want)
		}
	}
}

func TestUpgradeOfAllModulesDeploysAPendingServerBeforeAnyPush(t *testing.T) {
	t.Parallel()
	m := newFirstReleaseMesh()
	m.all = true
	m.modules = append(m.modules, api.ModuleStatus{Module: "postgres", Repository: "mesh.git", Digest: "built", Nodes: []string{"n1"}})
	m.plan = []api.NodePlan{{Node: "n1", Changes: []api.Change{{Resource: "postgres/server", Action: "recreate"}}}}
	if err := m.upgrade(t.Context(), "go@digest"); err != nil || !strings.HasPrefix(m.commands[0], "deploy postgres") {
		t.Errorf("error = %v, commands = %q; want the deploy of postgres first", err, m.commands)
	}
}

func TestUpgradeAppliesNewControllersDefaultsToControlPlaneOnly(t *testing.T) {
	t.Parallel()
	m := newFirstReleaseMesh()
	m.after = map[string]func(){
		"push n1": func() {
			m.missing = nil
			m.plan = []api.NodePlan{{Changes: []api.Change{{Resource: "shop/server", Action: "recreate"}, {Resource: "host/program", Action: "update"}}}}
		},
		"deploy host --no-build --timeout=2h": func() { m.plan[0].Changes[1].Resource = "catalogue/server" },
	}
	if err := m.upgrade(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	want := []string{"build registry --no-cache", "assign host --node n1", "deploy host --no-build --timeout=2h", "deploy catalogue --no-build --timeout=2h"}
	if got := m.commands[slices.Index(m.commands, "push n1")+1:]; !slices.Equal(got, want) {
		t.Errorf("commands after the controller's push = %q, want %q", got, want)
	}
}

func TestUpgradeStopsAtFirstFailedNode(t *testing.T) {
	t.Parallel()
	m := newFirstReleaseMesh()
	m.failing = "push n1"
	err := m.upgrade(t.Context(), "")
	if err == nil || !strings.Contains(err.Error(), `"mesh push n1"`) || slices.Contains(m.commands, "push n2") {
		t.Errorf("error = %v, commands = %q; want a stop at push n1", err, m.commands)
	}
}

func TestUpgradeChangesNothingInMeshThatIsNotReady(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*fakeMesh){
		"node n2 is unreachable":     func(m *fakeMesh) { m.nodes[1].State = api.NodeSilent },
		"node ci is unreachable or":  func(m *fakeMesh) { m.nodes[2].Suspended = "maintenance" },
		"controller is pinned on n1": func(m *fakeMesh) { m.plan = []api.NodePlan{{Node: "n1", Pins: map[string]api.Pin{controller: {}}}} },
		"changes to shop on up": func(m *fakeMesh) {
			m.plan = []api.NodePlan{{Node: "up", Changes: []api.Change{{Resource: "shop/server", Action: "recreate"}}}}
		},
		"node up is suspended, so": func(m *fakeMesh) {
			m.missing = nil
			m.nodes[3].Suspended = "maintenance"
			m.plan = []api.NodePlan{{Node: "n1", Changes: []api.Change{{Resource: "shop/server", Action: "recreate"}}}}
		},
		"changes to blog on n1": func(m *fakeMesh) { m.plan = []api.NodePlan{{Node: "n1", Blocked: []api.Blocked{{Module: "blog"}}}} },
	} {
		m := newFirstReleaseMesh()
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
