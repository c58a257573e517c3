package appbackup

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/schema"
)

var deleteAcme = api.TenantRemoveIn{Name: "acme", DeleteData: true}

// deployFor places a module on one node, in a pool that is named after the tenant.
func (m *mesh) deployFor(tenant, node string, place api.PlaceIn) {
	m.t.Helper()
	do(m, api.PoolPut, api.Pool{Name: tenant})
	place.Pool, place.Tenant = tenant, tenant
	place.RelocateStateful = true // each tenant's replica has its own volumes
	place.Wanted = &api.Wanted{Exclude: slices.DeleteFunc(slices.Clone(nodeNames), func(n string) bool { return n == node })}
	do(m, api.PlacementPut, place)
	m.release(api.ReleaseIn{Module: place.Module})
	m.serving = true
	m.tick()
	m.log = nil
}

// newTenantMesh returns a mesh in which acme's shop has volumes on n1 and a database on n2.
func newTenantMesh(t *testing.T) *mesh {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume))
	m.deployFor("acme", "n1", api.PlaceIn{Module: "shop"})
	return m
}

func (m *mesh) tenant(name string) api.Tenant {
	all := do(m, api.TenantList, api.None{}).Tenants
	return all[slices.IndexFunc(all, func(t api.Tenant) bool { return t.Name == name })]
}

func (m *mesh) finishTenant(name string) (t api.Tenant) {
	m.t.Helper()
	m.until(name+" is torn down", func() bool {
		before := t.WaitingFor
		if t = m.tenant(name); t.WaitingFor != before {
			m.t.Log(t.WaitingFor)
		}
		return !t.TornDown.IsZero()
	})
	return t
}

func (m *mesh) wantRunningOn(module string, want ...string) {
	m.t.Helper()
	if got := slices.DeleteFunc(slices.Clone(nodeNames), func(n string) bool { return !m.hosts[n].runs(module) }); !slices.Equal(got, want) {
		m.t.Errorf("%s runs on %q, want %q", module, got, want)
	}
}

func TestTenantDeletionWaitsForAnUnreachableNodeAndSparesOthers(t *testing.T) {
	m := newTenantMesh(t)
	m.record(application("blog", "1", withVolume))
	m.deployFor("beta", "n1", api.PlaceIn{Module: "blog"})
	deployed := m.hosts["n1"].running.Manifest("blog")
	m.record(application("blog", "2", withVolume))
	wantError(m, api.TenantRemove, api.TenantRemoveIn{Name: "acme", DeleteData: true, Confirmed: []string{}}, "did not list shop")
	m.setFault("n1", cutOff)
	m.skip(time.Hour)
	do(m, api.TenantRemove, deleteAcme)
	m.until("the deletion waits for n1", func() bool { return strings.Contains(m.tenant("acme").WaitingFor, "n1 is unreachable") })
	m.restartController()
	if m.skip(2 * time.Hour); !m.tenant("acme").TornDown.IsZero() {
		t.Error("acme is torn down while n1 is unreachable")
	}
	wantError(m, api.OperationDeploy, api.DeployIn{Module: "shop"}, "during the deletion of tenant acme")
	wantError(m, api.TenantRemove, api.TenantRemoveIn{Name: "acme"}, "already being deleted")
	m.setFault("n1", "")
	if left := m.finishTenant("acme").Left; left != "" {
		t.Errorf("left = %q, want nothing", left)
	}
	m.wantRunningOn("shop")
	m.wantShopData("database blog", "volume blog/cache", "volume blog/files")
	if got := m.hosts["n1"].running.Manifest("blog"); got != deployed {
		t.Errorf("blog runs %q, want %q as before", got, deployed)
	}
}

func TestTenantDeletionKeepsAnotherTenantsReplicaAndDatabase(t *testing.T) {
	m := newTenantMesh(t)
	m.deployFor("beta", "n3", api.PlaceIn{Module: "shop"})
	do(m, api.TenantRemove, deleteAcme)
	m.finishTenant("acme")
	m.wantRunningOn("shop", "n3")
	m.wantShopData("database shop", "volume shop/cache", "volume shop/files")
	if data := m.hosts["n1"].data; len(data) > 0 {
		t.Errorf("data on n1 = %v, want none", data)
	}
	last := do(m, api.TenantRemove, api.TenantRemoveIn{Name: "beta", DeleteData: true, DryRun: true})
	if want := "shop: the database shop on postgres@n2"; !slices.Contains(last.Removed, want) {
		t.Errorf("the last tenant's deletion removes %q, want %q among them", last.Removed, want)
	}
}

func TestLongTenantDeletionKeepsDataUnlessAsked(t *testing.T) {
	for name, remove := range map[string]func(*mesh){
		"without the flag": func(m *mesh) { do(m, api.TenantRemove, api.TenantRemoveIn{Name: "acme"}) },
		"without a stored plan": func(m *mesh) {
			err := m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error {
				return tenancy.Delete(m.t.Context(), &extension.MethodContext{Context: m.Context(), Tx: tx}, "acme")
			})
			if err != nil {
				m.t.Fatal(err)
			}
		},
		"the mesh is restored": func(m *mesh) {
			do(m, api.TenantRemove, deleteAcme)
			m.backUpMesh()()
			m.tick()
			m.pushBehind()
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newTenantMesh(t)
			remove(m)
			if left := m.finishTenant("acme").Left; !strings.Contains(left, "the volume files on n1") {
				t.Errorf("left = %q, want the volume", left)
			}
			m.wantRunningOn("shop")
			m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
			m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop"}), api.OperationSucceeded)
			do(m, api.TenantRemove, deleteAcme) // the module is no longer the tenant's
			m.finishTenant("acme")
			m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
			m.wantNoLostWrites()
		})
	}
}

func TestLongUpgradeOnlyListsWhatADeletedTenantHasLeft(t *testing.T) {
	m := newTenantMesh(t)
	do(m, api.PlacementPut, api.PlaceIn{Module: "shop", Pool: "acme", Tenant: "acme", Replicas: new(0)})
	m.exec(`
INSERT INTO mesh.mesh_tenant_states (tenant, state, by, teardown_done_at) VALUES ('acme', 'deleted', 'anna', mesh.mesh_now());
DROP TABLE mesh.module_tenants`)
	for _, e := range m.extensions() {
		for _, migration := range e.Migrations {
			if strings.HasSuffix(migration.Name, "_module_tenants") {
				m.exec(migration.SQL)
			}
		}
	}
	m.restartController()
	m.skip(time.Hour)
	m.wantRunningOn("shop", "n1")
	m.wantShopData("database shop", "volume shop/cache", "volume shop/files")
	findings, err := m.operationsExtension().SelfCheck(t.Context(), m.Context())
	if m.check(err); len(findings) != 1 || !strings.Contains(findings[0].Message, "shop: the replica on n1; shop: the volume") {
		t.Errorf("findings = %+v, want one with the replica and volumes", findings)
	}
	do(m, api.TenantRemove, deleteAcme)
	m.until("acme is torn down", func() bool {
		m.restartController()
		return !m.tenant("acme").TornDown.IsZero()
	})
	m.wantRunningOn("shop")
	m.wantShopData()
}

func TestLongTenantDeletionKeepsAVolumeThatAnotherTenantHasUsed(t *testing.T) {
	m := newTenantMesh(t)
	do(m, api.PlacementPut, api.PlaceIn{Module: "shop", Pool: "acme", Tenant: "acme", Replicas: new(0)})
	m.deployFor("beta", "n1", api.PlaceIn{Module: "shop"})
	do(m, api.TenantRemove, api.TenantRemoveIn{Name: "beta", DeleteData: true})
	m.finishTenant("beta")
	m.wantRunningOn("shop")
	m.wantShopData("database shop", "volume shop/cache", "volume shop/files")
}

func TestLongTenantDeletionListsAVolumeOfUnknownOwner(t *testing.T) {
	m := newTenantMesh(t)
	m.deployFor("beta", "n3", api.PlaceIn{Module: "shop"})
	do(m, api.PlacementPut, api.PlaceIn{Module: "shop", Pool: "acme", Tenant: "acme", Replicas: new(0)})
	m.exec(`UPDATE mesh.module_tenants SET node = '' WHERE tenant = 'acme'`) // as after an upgrade
	do(m, api.TenantRemove, deleteAcme)
	if left := m.finishTenant("acme").Left; !strings.Contains(left, "mesh volume rm shop/files --node n1") || strings.Contains(left, "n3") {
		t.Errorf("left = %q, want the volume on n1, and nothing on n3", left)
	}
}

func TestLongTenantDeletionRemovesTheModulesOfItsPool(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume))
	do(m, api.PoolPut, poolWithShop("acme", nil))
	m.release(api.ReleaseIn{Module: "shop"})
	m.wantRunningOn("shop", nodeNames...)
	do(m, api.TenantRemove, deleteAcme)
	m.finishTenant("acme")
	m.wantRunningOn("shop")
	m.wantShopData()
}

func TestLongTenantDeletionOfASharedDatabase(t *testing.T) {
	for sharer, want := range map[string][]string{"acme": nil, "beta": {"database shop"}} {
		t.Run(sharer, func(t *testing.T) {
			m := newTenantMesh(t)
			m.record(application("worker", "1"))
			m.deployFor(sharer, "n3", api.PlaceIn{Module: "worker", Shares: map[string]string{survey.PostgresProvision: "shop"}})
			do(m, api.TenantRemove, deleteAcme)
			m.finishTenant("acme")
			m.wantRunningOn("shop")
			m.wantShopData(want...)
		})
	}
}

func TestLongTenantDeletionStopsAProviderLast(t *testing.T) {
	m := newEmptyMesh(t)
	do(m, api.AssignmentRemove, api.UnassignIn{Module: "postgres", Node: "n2"})
	do(m, api.PlacementPut, api.PlaceIn{Module: "postgres", Tenant: "acme", Wanted: &api.Wanted{Exclude: []string{"n1", "n3", "n4"}}})
	for module, tenant := range map[string]string{"shop": "acme", "blog": "beta"} {
		m.record(application(module, "1"))
		m.deployFor(tenant, "n1", api.PlaceIn{Module: module})
	}
	do(m, api.TenantRemove, deleteAcme)
	m.until("only the provider is left", func() bool { return !strings.Contains(m.tenant("acme").WaitingFor, "shop:") })
	m.wantRunningOn("postgres", "n2")
	m.wantShopData("database blog")
	for _, tenant := range []string{"beta", "acme"} {
		do(m, api.TenantRemove, api.TenantRemoveIn{Name: tenant, DeleteData: true})
		m.finishTenant(tenant)
	}
	m.wantRunningOn("postgres")
	m.wantShopData()
}

func TestLongTenantDeletionOverlapsWithOtherWork(t *testing.T) {
	for name, start := range map[string]func(*mesh){
		"a release": func(m *mesh) {
			m.record(application("shop", "2", withVolume, withJobs))
			do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
		},
		"a restore": func(m *mesh) {
			do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"})
			m.settle()
			do(m, api.BackupRestore, restore("", ""))
		},
		"a removal":     func(m *mesh) { do(m, api.OperationRemove, removeWithData) },
		"a failed drop": func(m *mesh) { m.broken = "n2 database.drop" },
	} {
		t.Run(name, func(t *testing.T) {
			m := newTenantMesh(t)
			start(m)
			do(m, api.TenantRemove, deleteAcme)
			m.finishTenant("acme")
			m.wantRunningOn("shop")
			m.wantShopData()
			wantError(m, api.BackupErase, api.BackupEraseIn{Module: "shop"}, "has no restore point")
		})
	}
}

func TestLongTenantDeletionSparesALaterModuleOfTheSameName(t *testing.T) {
	m := newTenantMesh(t)
	m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	m.record(application("shop", "2", withVolume, func(m *schema.Manifest) { m.Requires, m.Secrets = nil, nil }))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop"}), api.OperationSucceeded)
	if plan := do(m, api.TenantRemove, deleteAcme); len(plan.Removed) > 0 {
		t.Errorf("removed = %q, want nothing", plan.Removed)
	}
}

func poolWithShop(tenant string, where map[string]string) api.Pool {
	return api.Pool{Name: "own", Tenant: tenant, Where: where, Policy: map[string]json.RawMessage{api.PolicyModules: []byte(`["shop"]`)}}
}

func TestLongTenantDeletionIncludesAReplicaThatAnOperatorHasConfigured(t *testing.T) {
	m := newTenantMesh(t)
	do(m, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n1"})
	m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop"}), api.OperationSucceeded)
	do(m, api.TenantRemove, deleteAcme)
	m.finishTenant("acme")
	m.wantShopData()
}

func TestLongTenantDeletionKeepsAModuleOfAnotherTenantsEmptyPool(t *testing.T) {
	m := newTenantMesh(t)
	rack := map[string]string{"rack": "b"}
	do(m, api.PoolPut, poolWithShop("beta", rack))
	do(m, api.TenantRemove, deleteAcme)
	m.finishTenant("acme")
	m.wantShopData("database shop")
	do(m, api.NodeLabel, api.NodeLabelIn{Node: "n3", Labels: rack})
	m.release(api.ReleaseIn{Module: "shop"})
	m.wantRunningOn("shop", "n3")
}
