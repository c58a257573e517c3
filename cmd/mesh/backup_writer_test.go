package main

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestBackupListMarksStaleBackups(t *testing.T) {
	t.Parallel()
	listed := api.DataBackups{Stale: []api.DataBackup{{ID: "late", Stale: true}}}
	o := scriptedController(t, respond(api.BackupList, listed))
	o.run("backup", "ls", "shop").wantExit(exitDone).wantStdout("late", "stale: written by a mesh that had been replaced")
}

func TestBackupStatusOfAReplacedMesh(t *testing.T) {
	t.Parallel()
	status := api.BackupStatus{Location: "/mnt/backups", ReplacedBy: &api.BackupWriter{Number: 1, Since: time.Unix(0, 0)}}
	o := scriptedController(t, respond(api.BackupStatusShow, status))
	o.run("backup", "status").wantExit(exitDone).wantStdout("replaced: another mesh took the target at 1970-01-01T00:00:00Z")
}
