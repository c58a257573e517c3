package appbackup

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestImportIsARestoreWithAPointAndNeedsNoTarget(t *testing.T) {
	m := newMesh(t)
	do(m, api.BackupTargetRemove, api.None{})
	in := api.DatabaseImportIn{Module: "worker", Upload: api.DumpUpload{ID: "dump", Node: "n1"}}
	wantError(m, api.BackupImport, in, "run the command for shop")
	in.Module = "shop"
	wantError(m, api.BackupImport, in, "no longer has the database")
	in.Upload.Node, m.snapshots["dump"] = "n2", []int{}

	m.serving, m.log = true, nil
	m.tick()
	wrong := do(m, api.BackupImport, in)
	wantError(m, api.BackupImport, in, "restore")
	m.untilLogged("n2 restore.swap")
	m.serving = false
	m.wantRun(wrong, "", `n2 restore.stage, n1 stop shop, n3 stop worker, n2 backup.save, n2 restore.swap, n1 start shop, n3 start worker, n2 restore.commit`)
	if len(m.lostWrites("shop", func(int) bool { return false })) == 0 {
		t.Fatal("the import has discarded no write, want some")
	}
	m.wantEnd(do(m, api.BackupRestore, restoreOf(m.show(wrong).RestorePoint)), api.RunSucceeded)
	m.serving = true
	m.wantNoLostWrites()

	m.hosts["n2"].old = true
	m.hosts["n2"].report()
	wantError(m, api.BackupImport, in, "is from an earlier release")
}

func TestLongImportIntoAClusterUsesTheMemberThatHasTheDump(t *testing.T) {
	m := newClusterMesh(t)
	m.snapshots["dump"] = []int{}
	for _, member := range []string{"n3", "n4"} {
		run := do(m, api.BackupImport, api.DatabaseImportIn{Module: "shop", Upload: api.DumpUpload{ID: "dump", Node: member}})
		m.log = nil
		m.untilLogged(member + " restore.stage")
		do(m, api.BackupCancel, api.BackupModuleIn{Module: "shop"})
		m.wantEnd(run, api.RunFailed, "cancelled")
	}
	m.serving = true
	m.wantNoLostWrites()
}

func TestChooseDatabaseReportsAnUnknownModule(t *testing.T) {
	_, err := new(planner).chooseDatabase(api.DatabaseRef{Module: "shpo"})
	if want := "there is no built module shpo"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
