package appbackup

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestBackupRepeatsItsFilesWithALongerPause(t *testing.T) {
	m := newMesh(t)
	m.hosts["n1"].copySeconds = 30
	m.wantRun(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], "",
		"n2 backup.save, n1 backup.save, n1 backup.save, n2 backup.record, n2 backup.expire")
	if got := m.stored["shop"][0]; len(got.Parts) != 2 || got.Inconsistency() != "" {
		t.Errorf("backup = %+v, want the database and the volume from one instant", got)
	}

	m.record(application("shop", "2", withVolume))
	m.release(deployShop)
	if got := m.wantPoints(allOfShop)[0].Inconsistency(); got != "" {
		t.Errorf("inconsistency of the deploy's point = %q, want none", got)
	}
}

func TestTornBackupFailsAndKeepsTheLastConsistentOne(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	consistent := m.stored["shop"][0].ID
	n1 := m.hosts["n1"]
	backUp := func(wantState string, wantPause int, wantKept ...string) api.BackupRun {
		t.Helper()
		run := m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], wantState, "may be inconsistent")
		if n1.pauseSeconds != wantPause {
			t.Errorf("limit of the pause = %d, want %d", n1.pauseSeconds, wantPause)
		}
		if got := m.commands[command.BackupExpire.Name].KeepIDs; !slices.Equal(got, wantKept) {
			t.Errorf("backups that must not expire = %q, want %q", got, wantKept)
		}
		return run
	}
	n1.copySeconds = 100
	torn := backUp(api.RunFailed, 60, consistent)
	warning := "the files of backup " + torn.ID + " from n1 may be inconsistent, because the pause reached its limit"
	m.wantFindings("backup.failed: the last backup of shop failed: " + warning + "; allow a longer one: mesh backup schedule --pause shop=300s")
	if plan := do(m, api.BackupRestore, api.RestoreIn{Module: "shop", DryRun: true}); plan.Message != warning {
		t.Errorf("warning of the restore = %q, want %q", plan.Message, warning)
	}
	policy := nightly
	policy.PauseSeconds = map[string]int{"shop": 301}
	wantError(m, api.BackupPolicySet, policy, "0 to 300 seconds")
	policy.PauseSeconds["shop"] = 5
	do(m, api.BackupPolicySet, policy)
	backUp(api.RunFailed, 5, consistent)

	policy.PauseSeconds["shop"] = 0
	do(m, api.BackupPolicySet, policy)
	do(m, api.BackupPolicySet, nightly) // as an earlier CLI sends it
	backUp(api.RunSucceeded, 0)
	m.wantFindings()
}

func TestRestoreRefusesAVolumeThatIsNotMounted(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.stored["shop"][0].Parts[1].Name = "pages" // as an earlier version has named it
	m.finish(do(m, api.BackupScan, api.BackupModuleIn{Module: "shop"}))
	m.record(application("shop", "2", func(undeployed *schema.Manifest) {
		undeployed.Resources[0].Mounts = []schema.Mount{{Volume: "pages", Target: "/data"}}
	}))
	wantError(m, api.BackupRestore, restoreOf(""), "stores no data in the backup's volume pages")
	do(m, api.BackupRestore, restore("", api.OnlyDatabase))
}

func TestDoctorWarnsOfDataWithoutATargetUntilTheOperatorOptsOut(t *testing.T) {
	m := newMesh(t)
	const warning = "backup.none: the data of shop has no backup off its machine"
	do(m, api.BackupTargetRemove, api.None{})
	m.wantFindings(warning)
	if got := do(m, api.BackupStatusShow, api.None{}).Unprotected; len(got) != 1 || got[0] != "shop" {
		t.Errorf("unprotected modules = %q, want shop", got)
	}
	wantError(m, api.BackupPolicySet, defaultPolicy, "no backup target")
	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}, Exclude: []string{"*"}})
	m.wantFindings()
	m.finish(do(m, api.BackupTargetSet, target))
	if excluded := do(m, api.BackupStatusShow, api.None{}).Policy.Exclude; len(excluded) > 0 {
		t.Errorf("a new target excludes %q, want nothing", excluded)
	}
	do(m, api.BackupTargetRemove, api.None{})
	m.wantFindings(warning)
}

func TestDoctorWarnsOfANodeThatHasNotReachedADirectoryTarget(t *testing.T) {
	m := newMesh(t)
	m.exec(`UPDATE mesh.backup_settings SET location = '/srv/backups', node = 'n1'`)
	m.wantFindings("backup.directory: shop has data on n2, which has written no backup to the directory /srv/backups", noBackupYet("shop"))
	m.backUp()
	m.wantFindings()
}

func TestDoctorNamesANodeWithDataUntilItHasRestic(t *testing.T) {
	const warning = "backup.host: n2 has data, but lacks restic, so deploys there can fail for lack of a restore point"
	m := newMesh(t)
	m.backUp()
	setLacksRestic := func(node string, lacks bool) {
		m.hosts[node].lacksRestic = lacks
		m.hosts[node].report()
	}
	setLacksRestic("n3", true) // has no data
	m.wantFindings()
	setLacksRestic("n2", true)
	m.wantFindings(warning)
	do(m, api.BackupTargetRemove, api.None{})
	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}, Exclude: []string{"*"}})
	m.wantFindings(warning)
	setLacksRestic("n2", false)
	m.wantFindings()
}

func TestDoctorWarnsOfATargetOnANodesOwnDisk(t *testing.T) {
	const warning = "backup.local: the backups in /srv/backups are on the disk of n1, and would be lost with its data"
	m := newMesh(t)
	local := target
	local.Target = api.BackupTarget{Location: "/srv/backups"}
	local.Node = "n1"
	m.hosts["n1"].hasTarget = true
	m.finish(do(m, api.BackupTargetSet, local))
	if got := do(m, api.BackupStatusShow, api.None{}).LocalTo; got != "n1" {
		t.Errorf("localTo = %q, want n1", got)
	}
	m.exec(`DELETE FROM mesh.due_backups`)
	m.log = nil
	m.backUp()
	m.wantFindings(warning)

	m.hosts["n1"].hasTarget = false
	m.backUp()
	m.wantFindings()

	m.hosts["n1"].hasTarget = true
	m.backUp()
	m.wantFindings(warning)
	local.AllowLocal = true
	m.finish(do(m, api.BackupTargetSet, local))
	m.wantFindings()
}
