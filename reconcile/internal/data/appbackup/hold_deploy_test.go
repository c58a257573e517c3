package appbackup

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// The database is incomplete while it is loaded, but advising a restore would discard the writes that follow the move.
func TestDeployWaitsWhileAMoveLoadsTheDatabase(t *testing.T) {
	m := newReplicatedMesh(t)
	run := do(m, api.BackupMove, moveDatabase)
	m.until("the database is incomplete", func() bool { return inventory.CheckDataComplete(t.Context(), m.Store, "shop") != nil })
	m.record(application("shop", "2", withJobs))
	deploy := do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
	m.wantEnd(run, api.RunSucceeded)
	if r := m.finishRelease(deploy); r.State != api.ReleaseSucceeded || r.Steps[1].Job != "shop/migrate" {
		t.Errorf("deploy = %+v, want a success that starts with the migration", r)
	}
	m.wantNoLostWrites()
}

func TestPushDoesNotOverruleAReleaseWhoseReplicaHasJustReported(t *testing.T) {
	m := newRemovableMesh(t)
	m.record(application("shop", "2", withVolume))
	first := do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", NoBackup: true})
	m.untilLogged("n1 start shop")
	m.record(application("shop", "3", withVolume))
	m.pushBehind()
	if r := m.finishRelease(first); r.State != api.ReleaseSucceeded {
		t.Errorf("first release = %s: %s, want a success", r.State, r.Message)
	}
}
