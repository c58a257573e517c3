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
const untilStart = "n2 restore.stage, n1 restore.stage, n1 stop shop, n3 stop worker, n2 restore.swap, n1 restore.swap, n1 start shop, "

// restore requests no restore point, whose steps have their own tests.
func restore(to, only string) api.RestoreIn {
	return api.RestoreIn{Module: "shop", To: to, Only: only, NoBackup: true}
}

// kept returns the part of a run's message that names data which it has renamed.
func kept(run api.BackupRun, data string) string {
	return "; writes to the new data are kept in reverted " + run.ID + " " + data
}

func TestRestoreDeletesTheReplacedDataLast(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.wantRun(do(m, api.BackupRestore, restore("", "")), "", untilStart+"n3 start worker, n2 restore.commit, n1 restore.commit")
	m.wantRun(do(m, api.BackupRestore, restore("", api.OnlyFiles)), "", "n1 restore.stage, n1 stop shop, n1 restore.swap, n1 start shop, n1 restore.commit")

	m.broken = "n1 restore.stage"
	m.wantRun(do(m, api.BackupRestore, restore("", "")), "download volume files on n1: it is broken",
		"n2 restore.stage, n1 restore.stage, n1 restore.revert, n2 restore.revert")
	m.broken = "start shop"
	run := do(m, api.BackupRestore, restore("", ""))
	m.wantRun(run, "start shop: could not deploy shop on n1: it is broken"+kept(run, "volume shop/files on n1")+kept(run, "database shop on n2"),
		untilStart+"n1 restore.revert, n2 restore.revert, n1 start shop, n3 start worker")
	m.broken = "n2 restore.commit" // the module may have accepted writes, so nothing is undone
	run = m.finish(do(m, api.BackupRestore, restore("", "")))
	if run.State != api.RunFailed || !run.DataInPlace || !strings.Contains(run.Message, "mesh_replaced_"+run.ID) {
		t.Errorf("the run %s with the message %q, want a failure with the data in place that names the leftovers", run.State, run.Message)
	}
	if got, want := strings.Join(m.log, ", "), untilStart+"n3 start worker, n2 restore.commit, n1 restore.commit"; got != want {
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
		"the data is restored, but a later step failed: start worker: could not deploy worker on n3: it is broken; run mesh start worker")
	m.broken = "n2 backup.expire"
	wantMessage(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n3"}),
		"the data is moved, but a later step failed: delete incomplete backups on n2: it is broken; run mesh backup run shop")
}

func TestFailedRevertSkipsOnlyTheStart(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.broken = "start shop"
	run := do(m, api.BackupRestore, restore("", ""))
	m.untilLogged("n1 start shop")
	m.broken = "n1 restore.revert"
	m.wantRun(run, "start shop: could not deploy shop on n1: it is broken; then return to the previous data on n1: it is broken"+
		kept(run, "database shop on n2")+"; shop is stopped with partly restored data, "+
		"and its previous data is in directories .mesh-restore-"+run.ID+"_* or databases mesh_replaced_"+run.ID+"_*; repeat the restore before mesh start shop",
		untilStart+"n1 restore.revert, n2 restore.revert")
	m.wantLayout(original + " stopped:shop stopped:worker")
	m.wantStartRefusedUntilAdopted()
}

func (m *mesh) wantStartRefusedUntilAdopted() {
	m.t.Helper()
	start := api.ReleaseIn{Module: "worker", Kind: api.ReleaseScale, Stopped: new(false)}
	const refusal = "has left the database and files of shop incomplete"
	wantError(m, api.ReleaseStart, start, refusal)
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}, refusal)
	wantError(m, api.JobStart, api.JobStartIn{Module: "shop", Job: "import"}, refusal)
	wantError(m, api.DatabaseDrop, api.DatabaseDropIn{Module: "shop", Superseded: true}, refusal)
	m.record(application("shop", "2", withVolume, withJobs))
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"}, refusal)

	m.wantEnd(do(m, api.BackupRestore, restore("", api.OnlyFiles)), api.RunSucceeded, "repeat the restore")
	m.wantFindings("backup.incomplete: a recovery, restore or move has left the database of shop incomplete")
	m.wantFix("backup.incomplete", "shop", "run mesh backup restore shop --only database,")
	do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
	m.release(start)
}

func TestCancelledRestoreIsUndone(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	run := do(m, api.BackupRestore, restore("", api.OnlyFiles))
	m.runController()
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}, "a restore of shop is in progress")
	do(m, api.BackupCancel, api.BackupModuleIn{Module: "shop"})
	m.wantRun(run, "download volume files on n1: cancelled by anna", "n1 restore.revert")
}

func TestRestoreOffALostNodeNeverStartsWithoutData(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.setFault("n2", poweredOff)
	m.skip(time.Minute)
	wantError(m, api.BackupRestore, restore("", ""), "n2 is unreachable")
	m.broken = "n3 restore.stage"
	m.wantRun(do(m, api.BackupRestore, restore("n3", "")),
		"download database shop, volume files on n3: it is broken; "+describeLostNode("n2")+
			"; shop is stopped without its data; repeat the restore before mesh start shop",
		"n3 start postgres, n3 stop worker, n1 stop shop, n3 restore.stage, n3 restore.revert")
	m.wantLayout("postgres@n2 postgres@n3 shop@n3 worker@n3 database@n3 stopped:shop stopped:worker")
	m.wantStartRefusedUntilAdopted()
}

func TestMoveReturnsToTheOldNodeAfterAFailure(t *testing.T) {
	m := newMesh(t)
	in := api.MoveIn{Module: "shop", To: "n3", Provider: "postgres@n3"}
	const untilRelocation = "n3 backup.save, n1 backup.save, n1 stop shop, n3 stop worker, n2 backup.save, n1 backup.save, n2 backup.record, "
	const untilStart = "n3 restore.stage, n3 restore.swap, n3 start shop, "
	m.broken = "start shop"
	run := do(m, api.BackupMove, in)
	m.wantRun(run, "start shop: could not deploy shop on n3: it is broken"+kept(run, "database shop, reverted "+run.ID+" volume shop/files on n3"),
		untilRelocation+"n3 start postgres, "+untilStart+"n3 restore.revert, n1 start shop, n3 start worker, n2 backup.expire")
	m.wantLayout(original)
	m.wantRun(do(m, api.BackupMove, in), "", untilRelocation+untilStart+"n3 start worker, n3 restore.commit, n2 backup.expire")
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

func TestMoveOfAReplicaWithoutFilesKeepsTheDatabase(t *testing.T) {
	m := newReplicatedMesh(t)
	m.wantEnd(do(m, api.BackupMove, api.MoveIn{Module: "shop", From: "n3", To: "n4"}), api.RunSucceeded)
	m.wantLayout("postgres@n2 shop@n1 shop@n4 database@n2")
	m.wantNoLostWrites()
}

func TestRestoreKeepsThePreviousDataUnlessAReplicaIsHealthy(t *testing.T) {
	m := newReplicatedMesh(t)
	m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	m.setFault("n3", poweredOff)
	m.skip(time.Minute)
	m.broken = "n1 start shop"
	run := do(m, api.BackupRestore, restore("", ""))
	if m.wantEnd(run, api.RunFailed, "a later step failed", "mesh_replaced_"+run.ID); m.hosts["n2"].data["replaced "+run.ID+" database shop"] == nil {
		t.Errorf("the hosts did %q, want the previous database to be kept", m.log)
	}
}

func TestPartialRestoreFailsWithItsDataInPlace(t *testing.T) {
	m := newRemovableMesh(t)
	m.backUp()
	in := restoreOf("")
	in.Partial = true
	run := m.finish(do(m, api.BackupRestore, in))
	if want := "the data is restored, but parts of a dump failed: a view"; !run.PartlyFailed() || run.Message != want {
		t.Errorf("run = %s: %q, want a partial failure with %q", run.State, run.Message, want)
	}
	m.wantRunningOn("shop", "n1")
	in.Only = api.OnlyFiles
	wantError(m, api.BackupRestore, in, "applies only to a PostgreSQL database")
}
