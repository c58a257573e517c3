package appbackup

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

const original = "postgres@n2 shop@n1 worker@n3 database@n2"

// untilStart holds the steps of a restore in place, up to the start of the module.
const untilStart = "n2 restore.stage, n1 restore.stage, stop shop, stop worker, n2 restore.swap, n1 restore.swap, start shop, "

func restore(to, only string) api.RestoreIn {
	return api.RestoreIn{MoveIn: api.MoveIn{Module: "shop", To: to}, Only: only}
}

func TestRestoreDeletesTheReplacedDataLast(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.wantRun(do(m, api.BackupRestore, restore("", "")), "", untilStart+"start worker, n2 restore.commit, n1 restore.commit")
	m.wantRun(do(m, api.BackupRestore, restore("", api.OnlyFiles)), "", "n1 restore.stage, stop shop, n1 restore.swap, start shop, n1 restore.commit")

	m.broken = "n1 restore.stage"
	m.wantRun(do(m, api.BackupRestore, restore("", "")), "download volume files on n1: it is broken",
		"n2 restore.stage, n1 restore.stage, n1 restore.revert, n2 restore.revert")
	m.broken = "start shop"
	m.wantRun(do(m, api.BackupRestore, restore("", "")), "start shop: it is broken",
		untilStart+"stop shop, n1 restore.revert, n2 restore.revert, start shop, start worker")
	m.broken = "n2 restore.commit" // the module may have accepted writes, so nothing is undone
	run := m.finish(do(m, api.BackupRestore, restore("", "")))
	if run.State != api.RunSucceeded || !strings.Contains(run.Message, "mesh_replaced_"+run.ID) {
		t.Errorf("the run %s with the message %q, want a success that names the leftovers", run.State, run.Message)
	}
	if got, want := strings.Join(m.log, ", "), untilStart+"start worker, n2 restore.commit, n1 restore.commit"; got != want {
		t.Errorf("steps = %s, want %s", got, want)
	}
	m.wantLayout(original)
}

func TestFailureAfterTheStartNamesTheStepAndTheRemedy(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	wantMessage := func(run api.BackupRun, want string) {
		t.Helper()
		if run = m.finish(run); run.Message != want {
			t.Errorf("message = %q, want %q", run.Message, want)
		}
	}
	m.broken = "start worker"
	wantMessage(do(m, api.BackupRestore, restore("", "")),
		"the data is restored, but a later step failed: start worker: it is broken; run mesh start worker")
	m.broken = "n2 backup.expire"
	wantMessage(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n3"}),
		"the data is moved, but a later step failed: delete incomplete backups on n2: it is broken; run mesh backup run shop")
}

func TestFailedRevertSkipsOnlyTheStart(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.broken = "start shop"
	run := do(m, api.BackupRestore, restore("", ""))
	for i := 0; i < 50 && m.broken != ""; i++ {
		m.respond()
	}
	m.broken = "n1 restore.revert"
	m.wantRun(run, "start shop: it is broken; then return to the previous data on n1: it is broken; shop is stopped with partly restored data, "+
		"and its previous data is in directories .mesh-restore-"+run.ID+"_* or databases mesh_replaced_"+run.ID+"_*; repeat the restore before mesh start shop",
		untilStart+"stop shop, n1 restore.revert, n2 restore.revert")
	m.wantLayout(original + " stopped:shop stopped:worker")
}

func TestCancelledRestoreIsUndone(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	run := do(m, api.BackupRestore, restore("", api.OnlyFiles))
	m.Settle()
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}, "a restore of shop is in progress")
	do(m, api.BackupCancel, api.BackupModuleIn{Module: "shop"})
	m.wantRun(run, "download volume files on n1: cancelled by anna", "n1 restore.revert")
}

func TestRestoreOffALostNodeNeverStartsWithoutData(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.down = "n2"
	m.skip(time.Minute)
	wantError(m, api.BackupRestore, restore("", ""), "n2 is unreachable")
	m.broken = "n3 restore.stage"
	m.wantRun(do(m, api.BackupRestore, restore("n3", "")),
		"download database shop, volume files on n3: it is broken; shop is stopped without its data; repeat the restore before mesh start shop",
		"relocate shop, relocate worker, n3 restore.stage, n3 restore.revert")
	m.wantLayout("postgres@n2 postgres@n3 shop@n3 worker@n3 database@n3 stopped:shop stopped:worker")
}

func TestMoveReturnsToTheOldNodeAfterAFailure(t *testing.T) {
	m := newMesh(t)
	in := api.MoveIn{Module: "shop", To: "n3", Provider: "postgres@n3"}
	const untilStart = `n3 backup.save, n1 backup.save, stop shop, stop worker, n2 backup.save, n1 backup.save, n2 backup.record,
		relocate shop, relocate worker, n3 restore.stage, n3 restore.swap, start shop, `
	m.broken = "start shop"
	m.wantRun(do(m, api.BackupMove, in), "start shop: it is broken",
		untilStart+"stop shop, n3 restore.revert, relocate shop, relocate worker, start shop, start worker, n2 backup.expire")
	m.wantLayout(original)
	m.wantRun(do(m, api.BackupMove, in), "", untilStart+"start worker, n3 restore.commit, n2 backup.expire")
	m.wantLayout("postgres@n2 postgres@n3 shop@n3 worker@n3 database@n3")
}

func TestMoveExpiresNoBackups(t *testing.T) {
	m := newMesh(t)
	for _, broken := range []string{"start shop", ""} {
		if m.backUp(); m.keep != defaultPolicy.Keep {
			t.Errorf("retention of a backup = %+v, want %+v", m.keep, defaultPolicy.Keep)
		}
		m.broken = broken
		run := m.finish(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n3"}))
		if want := (api.BackupRetention{Last: math.MaxInt32}); m.keep != want {
			t.Errorf("retention of a move that has %s = %+v, want %+v", run.State, m.keep, want)
		}
		m.log = nil
	}
}
