package appbackup

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestEmptiedVolumeKeepsItsLastFullBackup(t *testing.T) {
	m := newMesh(t)
	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}, KeepHours: new(0)})
	backUp := func(bytes int64, allowEmpty bool, wantKept ...string) api.BackupRun {
		t.Helper()
		m.hosts["n1"].savedBytes = bytes
		run := m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop", AllowEmpty: allowEmpty}).Runs[0], api.RunSucceeded)
		if got := m.commands[command.BackupExpire.Name].KeepIDs; !slices.Equal(got, wantKept) {
			t.Errorf("kept backups = %q, want %q", got, wantKept)
		}
		return run
	}
	full := backUp(100, false).ID
	warning := "volume files on n1 has become empty, so backup " + full + " is kept with its files"
	m.wantEnd(backUp(0, false, full), api.RunSucceeded, warning, "--allow-empty")
	backUp(0, false, full)
	m.wantFindings("backup.emptied: shop: " + warning)

	full = backUp(100, false).ID
	m.wantFindings()
	backUp(0, false, full)
	wantError(m, api.BackupStart, api.BackupModuleIn{AllowEmpty: true}, "name the module")
	backUp(0, true)
	backUp(0, false)
	m.wantFindings()
}
