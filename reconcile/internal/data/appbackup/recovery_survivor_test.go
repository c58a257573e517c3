package appbackup

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// recoverWithSurvivors replaces the first node, rejoins the others as for a new address, and starts the recovery.
func (m *mesh) recoverWithSurvivors(lose func(string), first string) {
	lose(first)
	for _, node := range without(nodeNames, []string{first}) {
		m.hosts[node].joinedIn = m.epoch
	}
	do(m, api.BackupRestore, recoverLost(first))
}

func (m *mesh) deploy(manifest schema.Manifest) {
	m.t.Helper()
	m.record(manifest)
	m.release(api.ReleaseIn{Module: manifest.Module})
}

func (m *mesh) wantVersion(module, want string, nodes ...string) {
	m.t.Helper()
	for _, node := range nodes {
		var got string
		if c := container(m.hosts[node].running.ResourcesOf(module)); c != nil {
			got = c.Env["VERSION"]
		}
		if got != want {
			m.t.Errorf("the version of %s on %s = %q, want %q", module, node, got, want)
		}
	}
}

func (m *mesh) wantInSummary(want string) {
	m.t.Helper()
	steps := do(m, api.BackupRunShow, api.BackupRunRef{Module: api.MeshBackups, ID: recovery.Run}).Steps
	if summary := describeOutcomes(steps); !strings.Contains(summary, want) {
		m.t.Errorf("summary = %q, want %q in it", summary, want)
	}
}

// wantDeployRefused checks the reason for which a release of the module's newest build does not start.
func (m *mesh) wantDeployRefused(module, want string) {
	m.t.Helper()
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: module}, want)
}

func TestRecoveryReconnectsASurvivorWithALaterDeploy(t *testing.T) {
	for name, test := range map[string]struct {
		backsUpModule bool
		version, note string
	}{
		"no backup has the build":         {false, "1", "it runs the version from before its last deploy to n1"},
		"the module's backup has its own": {true, "2", "its build, config and secrets are from that time too"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newEmptyMesh(t)
			m.record(application("shop", "1", withJobs))
			m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1", "n2")
			lose := m.backUpForRecovery("shop")
			m.deploy(application("shop", "2", withJobs))
			if test.backsUpModule {
				m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
			}
			m.recoverWithSurvivors(lose, "n2")

			m.wantRecovery(api.RunSucceeded, "done node n1: has reconnected", "done shop: running, with its data")
			m.wantInSummary(test.note)
			m.wantVersion("shop", test.version, "n1", "n2")
			m.wantNotLogged("migrate")
			behind := do(m, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes
			if slices.ContainsFunc(behind, func(p api.NodePlan) bool { return len(p.Blocked) > 0 }) {
				t.Errorf("plans = %+v, want nothing held back", behind)
			}
			before := len(m.writes)
			m.serving = true
			m.tick()
			if got := len(m.writes) - before; got != 2 {
				t.Errorf("%d replicas write, want 2", got)
			}
		})
	}
}

func TestRecoveryKeepsTheLaterChangesOfASurvivor(t *testing.T) {
	m := newEmptyMesh(t)
	for _, module := range []string{"edge", "gone", "same"} {
		m.record(application(module, "1", withoutDatabase, withVolume))
		m.assignAndDeploy(api.AssignIn{Module: module}, "n3")
	}
	lose := m.backUpForRecovery()
	m.deploy(application("edge", "2", withoutDatabase, withVolume))
	m.record(application("added", "1", withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "added"}, "n3")
	do(m, api.AssignmentRemove, api.UnassignIn{Module: "gone", Node: "n3"})
	m.release(api.ReleaseIn{Module: "gone", Kind: api.ReleaseScale})
	n2 := m.hosts["n2"]
	n3 := m.hosts["n3"]
	provider := n2.running
	before := n3.running
	wantUnchanged := func(when string) {
		t.Helper()
		if changed := append(parts.Changed(before, n3.running), parts.Changed(provider, n2.running)...); len(changed) > 0 {
			t.Errorf("changed %s: %q, want none", when, changed)
		}
	}
	m.recoverWithSurvivors(lose, "n1")

	m.wantRecovery(api.RunSucceeded, "done node n3: has reconnected, and keeps the changes of added, edge, gone that")
	m.tick()
	if n3.declared.Epoch != m.epoch {
		t.Errorf("the epoch of n3 = %d, want %d", n3.declared.Epoch, m.epoch)
	}
	wantUnchanged("by the recovery")
	plan := do(m, api.DeliveryPlan, api.PlanIn{Nodes: []string{"n3"}}).Nodes[0]
	isOtherReason := func(b api.Blocked) bool { return b.Reason != delivery.NewerThanBackup }
	if plan.Behind || len(plan.Changes) > 0 || len(plan.Blocked) != 3 || slices.ContainsFunc(plan.Blocked, isOtherReason) {
		t.Errorf("plan = %+v, want no change, and three modules that are newer than the backup", plan)
	}
	m.wantDeployRefused("edge", "it was changed on n3 after")
	m.record(application("same", "2", withoutDatabase, withVolume))
	m.pushBehind()
	m.settle()
	m.wantVersion("same", "2", "n3")
	before = before.WithModule(n3.running, "same")
	wantUnchanged("by a push")

	m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "edge"}).Runs[0])
	if got := api.DescribeParts(m.stored["edge"][0].Parts); !strings.Contains(got, "files") {
		t.Errorf("the backup of edge has %s, want its volume", got)
	}

	m.record(application("edge", "3", withoutDatabase, withVolume))
	m.pushBehind()
	m.settle()
	m.wantVersion("edge", "3", "n3")
	m.release(api.ReleaseIn{Module: "gone", Retry: true})
	m.wantVersion("gone", "1", "n3")
	m.wantVersion("added", "1", "n3")
}

func TestRecoveryHoldsNothingBackIfASurvivorRunsTheNewestBuild(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("site", "1", withoutDatabase))
	m.assignAndDeploy(api.AssignIn{Module: "site"}, "n1", "n3")
	m.record(application("site", "2", withoutDatabase))
	lose := m.backUpForRecovery()
	m.release(api.ReleaseIn{Module: "site"})
	m.recoverWithSurvivors(lose, "n1")

	m.wantRecovery(api.RunSucceeded, "done site: running")
	m.wantInSummary("keeps the changes of site that came after the mesh's backup; n1 runs site without them")
	m.wantVersion("site", "2", "n3")
	m.pushBehind()
	m.settle()
	m.wantVersion("site", "2", "n1", "n3")
}

func TestRecoveryStartsNoEarlierBuildOnDataThatHasSurvived(t *testing.T) {
	for name, backsUpModule := range map[string]bool{"no backup has the build": false, "the module's backup has it": true} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			lose := m.backUpForRecovery("shop")
			later := application("shop", "2", withVolume)
			m.deploy(later)
			if backsUpModule {
				m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
			}
			m.recoverWithSurvivors(lose, "n2")

			if !backsUpModule {
				m.wantRecovery(api.RunFailed, "failed shop: it stays stopped, because n1 ran a later build", "done worker: running")
				m.wantNotLogged("start shop")
				wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)}, "it was changed on n1 after")
				m.deploy(later)
			}
			m.wantRecovery(api.RunSucceeded, "done shop: running, with its data")
			m.wantVersion("shop", "2", "n1")
			m.serving = true
			m.wantNoLostWrites()
		})
	}
}

func TestRecoveryOpensNoRouteThatASurvivorProtects(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application(schema.IngressModule, "1", func(m *schema.Manifest) {
		m.Requires = nil
		m.Secrets = nil
		m.Provides = []schema.Provision{{Name: schema.IngressProvision}}
		m.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	}))
	withRoute := func(m *schema.Manifest) {
		m.Resources[0].Routes = []schema.Route{{Host: m.Module + ".example.org", Port: 80}}
	}
	m.record(application("shop", "1", withRoute))
	m.record(application("site", "1", withRoute, withoutDatabase))
	modules := []string{"shop", "site"}
	for _, module := range modules {
		m.assignAndDeploy(api.AssignIn{Module: module}, "n1", "n2")
	}
	protect := func(module string) {
		do(m, api.RouteProtect, api.RouteProtectIn{Target: module, User: "team", Password: "a long password"})
		m.release(api.ReleaseIn{Module: module})
	}
	passwordOn := func(node, module string) string {
		return container(m.hosts[node].running.ResourcesOf(module)).Routes[0].PasswordID
	}
	lose := m.backUpForRecovery("shop")
	want := map[string]string{}
	for _, module := range modules {
		protect(module)
		want[module] = passwordOn("n1", module)
	}
	m.setFault("n1", cutOff)
	m.recoverWithSurvivors(lose, "n2")
	m.wantRecovery(api.RunRunning, "done site: running")
	m.setFault("n1", "")

	m.wantRecovery(api.RunSucceeded, "done shop: running, with its data")
	for _, module := range modules {
		for _, node := range []string{"n1", "n2"} {
			if got := passwordOn(node, module); got == "" || got != want[module] {
				t.Errorf("the password of %s on %s = %q, want %q", module, node, got, want[module])
			}
		}
	}
	m.record(application("site", "2", withRoute, withoutDatabase))
	for _, module := range modules {
		m.wantDeployRefused(module, "without the password of "+module)
		protect(module)
		if got := passwordOn("n1", module); got == "" || got == want[module] {
			t.Errorf("the password of %s = %q, want a new one", module, got)
		}
	}
}

func TestRecoveryRefusesADeclarationThatTheMeshHasNotSigned(t *testing.T) {
	m := newMesh(t)
	lose := m.backUpForRecovery("shop")
	m.deploy(application("worker", "2"))
	n3 := m.hosts["n3"]
	signed := n3.declared
	n3.declared.Resources = nil
	m.recoverWithSurvivors(lose, "n4")
	m.wantRecovery(api.RunFailed, "failed node n3: its declaration is not")

	n3.declared = signed
	do(m, api.BackupRestore, recoverLost("n4"))
	m.wantRecovery(api.RunSucceeded, "done node n3: has reconnected, and keeps the changes of worker")
}
