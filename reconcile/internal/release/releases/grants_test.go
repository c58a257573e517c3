package releases_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// refuseGrant has the provider on n4 apply a generation, but refuse the login of one consumer.
func (l *lab) refuseGrant(generation int64, consumer string) {
	l.T.Helper()
	modules, err := json.Marshal(map[string]schema.ModuleStatus{
		"db": {Outcome: api.NodeApplied, RefusedGrants: map[string]string{consumer: "no such database"}},
	})
	l.check(err)
	l.seen["n4"] = generation
	l.report("n4", schema.Report{
		Seen: generation, Outcome: api.NodeFailed, Inventory: map[string]json.RawMessage{schema.InventoryModules: modules},
	})
}

func TestRefusedGrantFailsOnlyItsConsumer(t *testing.T) {
	l := newDeployedLab(t)
	reconciletest.Do(l.Mesh, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "sql"})
	for _, c := range []struct{ refused, want string }{{"shop", api.ReleaseRolledBack}, {"blog", api.ReleaseSucceeded}} {
		id := l.deploy("shop")
		l.refuseGrant(l.runUntil(id, 0).Steps[0].Generation, c.refused)
		l.finish(id, c.want)
	}

	l.refuseGrant(l.seen["n4"], "shop") // a grant that the next release does not send
	l.build("shop", "2")
	id := l.deploy("shop")
	l.refuseGrant(l.runUntil(id, 0).Steps[0].Generation, "shop")
	l.finish(id, api.ReleaseRolledBack)
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
}

func TestRunningJobKeepsItsLogin(t *testing.T) {
	l := newDeployedLab(t)
	l.holdJobs = true
	reconciletest.Do(l.Mesh, api.JobStart, api.JobStartIn{Module: "shop", Job: "migrate", Node: "n3"})
	l.move("n3", "n4")
	r := l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale}), api.ReleaseSucceeded)
	l.wantLog("n4 grant:n4, n4 shop=1, n3 -shop")
	l.wantWarning(r, "a job is using it; revoke it afterwards with mesh push n4")
	l.push("n4")
	l.respond()
	l.wantLog("n4 -grant:n3")
}

func TestDeployRunsTheJobForEachOfSeveralDatabases(t *testing.T) {
	l := newDeployedLab(t)
	l.assign("db", "n3")
	reconciletest.Do(l.Mesh, api.DatabaseUse, api.DatabaseUseIn{Module: "shop", Provider: "db@n3", Name: "shop", Empty: true, Alongside: true})
	for node, provider := range map[string]string{"n1": "db@n4", "n2": "db@n4", "n3": "db@n3"} {
		reconciletest.Do(l.Mesh, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: node, Bindings: map[string]string{"sql": provider}})
	}
	l.build("shop", "2")
	var got []string
	for _, s := range l.finish(l.deploy("shop"), api.ReleaseSucceeded).Steps {
		if s.Kind == api.StepJob && s.State == api.StepDone {
			got = append(got, s.Node)
		}
	}
	if want := []string{"n1", "n3"}; !slices.Equal(got, want) {
		t.Errorf("nodes that ran the job = %q, want %q", got, want)
	}
}

func TestOnlyDeploySwitchesToUnmigratedDatabase(t *testing.T) {
	l := newDeployedLab(t)
	reconciletest.Do(l.Mesh, api.DatabaseUse, api.DatabaseUseIn{Module: "shop", Name: "shop_other", Empty: true})
	stop := api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(true)}
	l.wantRefused(stop, "only a deploy runs its release jobs")
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.finish(l.start(stop), api.ReleaseSucceeded)
}

func TestPushBehindFailingRotationKeepsRestoredLogin(t *testing.T) {
	l := newDeployedLab(t)
	reconciletest.Do(l.Mesh, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "sql"})
	l.build("shop", "2")
	l.broken = "n3 shop=2"
	id := l.deploy("shop")
	l.runUntil(id, 4) // n1 and n2 have switched to their new logins
	push := l.push(nodeNames...)
	l.finish(id, api.ReleaseRolledBack)
	l.finish(push.Release, api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
	for _, node := range nodeNames[:3] {
		old := schema.GrantID{Provider: "db", Provision: "sql", Consumer: "shop", Node: node, Serial: 1}.String()
		if _, granted := l.running["n4"][old]; !granted {
			t.Errorf("the provider has %v, want also %s, which the restored replica uses", l.running["n4"], old)
		}
	}
}
