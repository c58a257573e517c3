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
	m.modules = append(m.modules, api.ModuleStatus{Module: "ingress", Repository: "mesh.git", State: "behind", Nodes: []string{"up", "down", "n2"}})
	return m
}

func (m *fakeMesh) module(name string) *api.ModuleStatus {
	return &m.modules[slices.IndexFunc(m.modules, func(s api.ModuleStatus) bool { return s.Module == name })]
}

func (m *fakeMesh) mustUpgrade(t *testing.T, goImage string) {
	t.Helper()
	if err := m.upgrade(t.Context(), goImage); err != nil {
		t.Fatal(err)
	}
}

// commandsWith returns the commands that contain any of the texts.
func (m *fakeMesh) commandsWith(texts ...string) []string {
	return slices.DeleteFunc(slices.Clone(m.commands), func(command string) bool {
		return !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(command, text) })
	})
}

func deploy(module string) string { return "deploy " + module + " --no-build --retry --timeout=2h" }

func changes(node string, modules ...string) api.NodePlan {
	plan := api.NodePlan{Node: node}
	for _, module := range modules {
		plan.Changes = append(plan.Changes, api.Change{Resource: module + "/server", Action: "recreate"})
	}
	return plan
}

func assertCommands(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("commands:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func (m *fakeMesh) Post(_ context.Context, path string, body []byte) ([]byte, error) {
	var asked api.PlanIn
	if err := json.Unmarshal(body, &asked); err != nil {
		return nil, err
	}
	plan := slices.DeleteFunc(slices.Clone(m.plan), func(p api.NodePlan) bool { return !slices.Contains(asked.Nodes, p.Node) })
	agent := schema.Agent{Platform: "linux/" + runtime.GOARCH}
	if strings.Contains(string(body), `"ci"`) {
		agent.Platform = "linux/riscv64"
	}
	return json.Marshal(map[string]any{
		api.ModuleList.Path():       api.ModuleListOut{Modules: m.modules},
		api.NodeList.Path():         api.NodeListOut{Nodes: m.nodes},
		api.NodeShow.Path():         api.NodeShowOut{Agent: agent},
		api.DeliveryPlan.Path():     api.PlanOut{Nodes: plan},
		api.BackupStatusShow.Path(): m.backups,
	}[path])
}

func (m *fakeMesh) upgrade(ctx context.Context, goImage string) error {
	run := func(_ context.Context, args ...string) error {
		m.commands = append(m.commands, strings.Join(args, " "))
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
	return Upgrade{Controller: m, RunCLI: run, ImportPackaged: importPackaged, All: m.all, GoImage: goImage, Out: &m.out}.Run(ctx)
}

func TestUpgradeCompilesOnlyModulesWithoutPackagedPrograms(t *testing.T) {
	t.Parallel()
	for all, last := range map[bool][]string{false: nil, true: {"import postgres", deploy("postgres")}} {
		m := newFakeMesh()
		m.all = all
		m.packaged = []string{catalogue, builder, host, ingress, "postgres", "resolver", "mesh-redis"}
		m.modules = append(m.modules,
			api.ModuleStatus{Module: "postgres", Repository: "mesh.git", Digest: "built", Nodes: []string{"n1"}},
			api.ModuleStatus{Module: "shop", Repository: "shop.git", Digest: "built", Nodes: []string{"n1"}},
			api.ModuleStatus{Module: "resolver", Repository: "mesh.git", Digest: "built"},
			api.ModuleStatus{Module: "mesh-redis", Repository: "mesh.git"})
		m.mustUpgrade(t, "")
		assertCommands(t, m.commandsWith("import", "build controller", "postgres"), append([]string{
			"import catalogue", "import builder", "import host", "import ingress", "build controller --timeout=2h", "import resolver",
		}, last...)...)
	}
}

func TestRepeatedUpgradeNeedsNoBuilderBeforeItHasDeployedThat(t *testing.T) {
	t.Parallel()
	m := newFakeMesh()
	for i := range m.modules {
		m.modules[i].State = "ok"
	}
	m.mustUpgrade(t, "")
	assertCommands(t, m.commandsWith("build controller", "build registry", "deploy builder"), deploy(builder), "build registry --no-cache")
}

func TestUpgradeReplacesGoWithoutUpgradingTheBuilders(t *testing.T) {
	t.Parallel()
	m := newFakeMesh()
	m.mustUpgrade(t, "go@digest")
	assertCommands(t, m.commands[:2], "assign builder --node n1 --set toolchain-go=go@digest", "deploy builder --keep-build --timeout=2h")
	if want := "builder on ci is linux/riscv64"; !strings.Contains(m.out.String(), want) {
		t.Errorf("output does not contain %q:\n%s", want, &m.out)
	}
}

func TestUpgradeGivesTheHostToEveryNodeThatCanTakeIt(t *testing.T) {
	t.Parallel()
	m := newFakeMesh()
	m.nodes = append(m.nodes,
		api.Node{Name: "off", State: api.NodeSilent}, api.Node{Name: "invited", State: api.NodeNeverHeard}, api.Node{Name: "paused", Suspended: "by ada"})
	m.nodes[2].State = api.NodeSilent // one of two builders
	m.mustUpgrade(t, "")
	assertCommands(t, m.commandsWith("assign"), "assign host --cordoned --node n1 --node off --node packaged")
	if want := "nodes     ci, down: unreachable"; !strings.Contains(m.out.String(), want) {
		t.Errorf("output does not contain %q:\n%s", want, &m.out)
	}
}

func TestUpgradeLeavesAnotherModuleNamedIngress(t *testing.T) {
	t.Parallel()
	m := newFakeMesh()
	m.module(ingress).Repository = "apps.git"
	m.mustUpgrade(t, "")
	assertCommands(t, m.commandsWith(ingress))
}

func TestUpgradeSendsAnOutdatedNodeThatIsOffItsIngressButNoOtherModule(t *testing.T) {
	t.Parallel()
	m := newFakeMesh()
	m.all = true
	m.modules = append(m.modules, api.ModuleStatus{Module: "postgres", Repository: "mesh.git", Digest: "built", Nodes: []string{"up", "down"}})
	m.nodes[4].Reasons = []api.Reason{{Code: api.ReasonHostOutdated}}
	m.nodes[4].Modules = []api.NodeModule{{Module: "postgres", Told: "old", Declared: "new"}}
	m.mustUpgrade(t, "")
	assertCommands(t, m.commandsWith("deploy postgres", "deploy ingress"), deploy(ingress))
	if want := "pending   postgres on down:"; !strings.Contains(m.out.String(), want) {
		t.Errorf("output does not contain %q:\n%s", want, &m.out)
	}
}

func TestUpgradeAppliesNewControllersDefaultsToControlPlaneOnly(t *testing.T) {
	t.Parallel()
	m := newFakeMesh()
	m.plan = []api.NodePlan{changes("n1", "shop", catalogue)}
	m.mustUpgrade(t, "")
	assertCommands(t, m.commandsWith("deploy catalogue", "shop"), deploy(catalogue), deploy(catalogue))
}

func TestUpgradeChangesNothingInMeshThatIsNotReady(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*fakeMesh){
		"no node of the module builder": func(m *fakeMesh) { m.module(builder).Nodes = []string{"down"} },
		"mesh node resume ci":           func(m *fakeMesh) { m.nodes[2].Suspended = "maintenance" },
		"mesh node resume up":           func(m *fakeMesh) { m.nodes[3].Suspended = "maintenance" },
		"controller is pinned on n1":    func(m *fakeMesh) { m.plan = []api.NodePlan{{Node: "n1", Pins: map[string]api.Pin{controller: {}}}} },
	} {
		t.Run(want, func(t *testing.T) {
			m := newFakeMesh()
			change(m)
			if err := m.upgrade(t.Context(), "go@digest"); err == nil || !strings.Contains(err.Error(), want) || len(m.commands) > 0 {
				t.Errorf("error = %v, commands = %q; want %q and no command", err, m.commands, want)
			}
		})
	}
}

func TestUpgradeBacksUpAndDeploysOnlyItsModules(t *testing.T) {
	t.Parallel()
	all := []string{
		"backup run _mesh --timeout=2h",
		"assign host --cordoned --node n1 --node packaged", "repo refresh mesh.git", "build controller catalogue builder host ingress --timeout=2h",
		deploy(catalogue), deploy(controller), deploy(builder),
		deploy(host) + " --batch=10%",
		"build registry --no-cache", deploy(registry),
		deploy(ingress),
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
		{name: "failed controller", backups: scheduled, failing: all[5], want: all[:6]},
		{name: "failed host", backups: scheduled, failing: all[7], want: all[:8]},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newFakeMesh()
			m.backups = c.backups
			m.failing = c.failing
			m.plan = []api.NodePlan{{Node: "n1", Changes: []api.Change{{Resource: "shop/server", Action: "recreate"}}}}
			if err := m.upgrade(t.Context(), ""); (err != nil) != (c.failing != "") {
				t.Errorf("error = %v, want one only if a command fails", err)
			}
			assertCommands(t, m.commands, c.want...)
		})
	}
}

func TestInterruptedUpgradeContinuesWithoutABackup(t *testing.T) {
	for outdated, want := range map[string]int{"up": 0, "down": 1} {
		t.Run(outdated, func(t *testing.T) {
			m := newFakeMesh()
			m.backups = api.BackupStatus{Location: "/mnt/backups", Next: time.Now()}
			i := slices.IndexFunc(m.nodes, func(n api.Node) bool { return n.Name == outdated })
			m.nodes[i].Reasons = []api.Reason{{Code: api.ReasonHostOutdated}}
			m.mustUpgrade(t, "")
			if got := m.commandsWith("backup run"); len(got) != want {
				t.Errorf("backups = %q, want %d", got, want)
			}
		})
	}
}
