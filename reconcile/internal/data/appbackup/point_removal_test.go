package appbackup

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestRemovalOfAModuleWithoutDataIsUndone(t *testing.T) {
	m := newEmptyMesh(t)
	do(m, api.BackupTargetRemove, api.None{})
	m.record(application("shop", "1", func(m *schema.Manifest) {
		m.Requires = nil
		m.Secrets = nil
	}))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1", "n3")
	version := m.hosts["n1"].running.Manifest("shop")

	op := m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop"}), api.OperationSucceeded)
	m.wantRunningOn("shop")
	point := m.wantPoints("")[0]
	if !op.Removal.Saves || !strings.HasSuffix(op.Removal.Undo, point.ID) {
		t.Errorf("removal = %+v, want the command that restores %s", op.Removal, point.ID)
	}
	m.wantEnd(do(m, api.BackupRestore, restoreOf(point.ID)), api.RunSucceeded)
	m.wantRunningOn("shop", "n1", "n3")
	if got := m.hosts["n1"].running.Manifest("shop"); got != version {
		t.Errorf("version = %s, want %s", got, version)
	}
	wantError(m, api.BackupRestore, restoreOf(point.ID), "has been deployed again")

	m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop", NoBackup: true}), api.OperationSucceeded)
	m.wantPoints("")
}

func TestTenantDeletionErasesThePointOfAnEarlierRemoval(t *testing.T) {
	m := newTenantMesh(t)
	m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	m.record(application("shop", "1", withVolume))
	m.deployFor("beta", "n3", api.PlaceIn{Module: "shop"})
	m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)

	do(m, api.TenantRemove, deleteAcme)
	m.finishTenant("acme")
	m.tick()
	m.wantPoints("database shop of n2, volume files of n3")
	if left := m.hosts["n1"].points; len(left) > 0 {
		t.Errorf("points on n1 = %v, want none", left)
	}
}
