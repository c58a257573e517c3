package appbackup

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

func TestLongRestoreKeepsTheDeployedProtectionOfRoutes(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application(schema.IngressModule, "1", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: schema.IngressProvision}}
		m.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	}))
	m.record(application("shop", "1", withVolume, func(m *schema.Manifest) {
		i := slices.IndexFunc(m.Resources, func(r schema.Resource) bool { return r.Type == schema.TypeContainer })
		m.Resources[i].Routes = []schema.Route{{Host: "shop.example.org", Port: 80}}
	}))
	shop := api.RouteSelector{Target: "shop"}
	strict, loose := &api.RouteConditions{From: []string{"192.0.2.7"}}, &api.RouteConditions{From: []string{"0.0.0.0/0"}}
	listID := func() string { return do(m, api.RouteList, api.None{}).Conditions[0].ID }
	do(m, api.RouteProtect, api.RouteProtectIn{RouteSelector: shop, User: "team", Password: "a long password", Conditions: strict})
	strictID := listID()
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	wantProtected := func(when string) {
		t.Helper()
		ids := protection.ParseIDs(container(m.hosts["n1"].running.ResourcesOf("shop")).Routes[0].PasswordID)
		if ids[protection.Password] == "" || ids[protection.From] != strictID {
			t.Errorf("IDs %s = %q, want a password and %s", when, ids, strictID)
		}
	}
	do(m, api.RouteUnprotect, shop)
	do(m, api.RouteProtect, api.RouteProtectIn{RouteSelector: shop, Conditions: loose})
	in := restoreOf(m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], api.RunSucceeded).ID)

	m.wantEnd(do(m, api.BackupRestore, in), api.RunSucceeded)
	wantProtected("after a restore")
	in.WithVersion = true
	m.wantEnd(do(m, api.BackupRestore, in), api.RunSucceeded)
	wantProtected("after a restore with the version")
	m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	m.wantEnd(do(m, api.BackupRestore, restoreOf(in.Backup)), api.RunSucceeded)
	wantProtected("after a restore of the removed module")
}
