package appbackup

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestHostLearnsThatAPointPrecedesAReleaseJob(t *testing.T) {
	m := newReplicatedMesh(t)
	m.record(application("shop", "2", withJobs))
	m.release(api.ReleaseIn{Module: "shop"})
	if save := m.commands[command.BackupSave.Name]; !save.Routine || !save.BeforeJob {
		t.Errorf("routine = %t and before a job = %t, want both", save.Routine, save.BeforeJob)
	}
}

// wantExpiry writes a backup, and compares the rules that its host is to apply.
func (m *mesh) wantExpiry(module string, last, hours int) {
	m.t.Helper()
	m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: module}).Runs[0])
	if got := m.commands[command.BackupExpire.Name]; got.Keep.Last != last || got.KeepHours != hours {
		m.t.Errorf("%s keeps the last %d and %d hours, want %d and %d", module, got.Keep.Last, got.KeepHours, last, hours)
	}
}

// downgradeHost gives a node the host of an earlier release.
func (m *mesh) downgradeHost(node string) {
	m.exec(`UPDATE mesh.nodes SET capabilities = array_remove(capabilities, $2) WHERE name = $1`, node, command.CapabilityRetention)
}

func TestRecentBackupsOfAModuleAreKept(t *testing.T) {
	m := newMesh(t)
	m.wantExpiry("shop", 3, 48)
	m.wantExpiry(api.MeshBackups, 3, 0)

	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}}) // as an earlier CLI sends it
	m.wantExpiry("shop", 1, 48)
	m.exec(`UPDATE mesh.backup_settings SET policy = policy - 'keepHours'`) // as an earlier controller has stored it
	m.wantExpiry("shop", 1, 0)

	wantError(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}, KeepHours: new(-1)}, "0 to 1000 hours")
	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}, KeepHours: new(2)})
	m.skip(3 * time.Hour)
	m.wantExpiry("shop", 1, 2)
	m.downgradeHost("n2")
	m.wantExpiry("shop", 2, 0)
}
