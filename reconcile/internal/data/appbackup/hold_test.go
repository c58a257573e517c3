package appbackup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

var moveDatabase = api.MoveIn{Module: "shop", Provider: "postgres@n4"}

// wantEnd finishes a run, and checks its state and that its message contains each of the parts.
func (m *mesh) wantEnd(run api.BackupRun, state string, parts ...string) api.BackupRun {
	m.t.Helper()
	run = m.finish(run)
	if run.State != state || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(run.Message, part) }) {
		m.t.Fatalf("the %s %s with the message %q, want %s with %q", run.Kind, run.State, run.Message, state, parts)
	}
	return run
}

func TestMoveRefusesOrQueuesEveryOtherChange(t *testing.T) {
	m := newReplicatedMesh(t)
	run := do(m, api.BackupMove, moveDatabase)
	m.untilLogged("n2 backup.save")
	const refusal = "cannot change shop during the move of shop"
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)}, refusal)
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(true)}, refusal)
	wantError(m, api.JobStart, api.JobStartIn{Module: "shop", Job: "import"}, refusal)
	wantError(m, api.PlacementPut, api.PlaceIn{Module: "shop", Replicas: new(3)}, refusal)
	wantError(m, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n4"}, refusal)
	wantError(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"}, refusal)
	wantError(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"shop"}}, refusal)
	wantError(m, api.DatabaseUse, api.DatabaseUseIn{Module: "shop", Provider: "postgres@n3", Empty: true}, refusal)
	wantError(m, api.DatabaseDrop, api.DatabaseDropIn{Module: "shop", Superseded: true}, refusal)

	m.record(application("shop", "2", withJobs))
	for _, push := range m.pushBehind() {
		if held := len(push.Blocked) == 1 && push.Blocked[0].Reason == "DataBusy"; held != (push.Node == "n1" || push.Node == "n3") {
			t.Errorf("push = %+v, want shop to be held back from n1 and n3", push)
		}
	}
	deploy := do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
	m.untilLogged("n1 start shop")
	if r := m.showRelease(deploy.ID); r.State != api.ReleaseQueued || r.Message != "waiting for the move of shop" {
		t.Errorf("deploy = %+v, want it to wait for the move", r)
	}
	start := do(m, api.ReleaseList, api.ReleaseListIn{Module: "shop", Active: true}).Releases[0]
	wantError(m, api.ReleaseCancel, api.ReleaseRef{ID: start.ID}, "is a step of the move of shop")
	m.wantEnd(run, api.RunSucceeded)
	if r := m.finishRelease(deploy); r.State != api.ReleaseSucceeded || r.Steps[1].Job != "shop/migrate" {
		t.Errorf("deploy = %+v, want a success that starts with the migration", r)
	}
	m.wantNoLostWrites()
}

func TestRollbackWaitsForAMove(t *testing.T) {
	m := newReplicatedMesh(t)
	m.record(application("shop", "2", withJobs))
	deploy := m.finishRelease(do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"}))
	run := do(m, api.BackupMove, moveDatabase)
	m.untilLogged("n2 backup.save")
	rollback := do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback})
	if want := "waiting for the move of shop"; rollback.Message != want {
		t.Errorf("message = %q, want %q", rollback.Message, want)
	}
	m.wantEnd(run, api.RunSucceeded)
	if r := m.finishRelease(rollback); r.State != api.ReleaseSucceeded || r.Previous != deploy.Manifest || r.Manifest != deploy.Previous {
		t.Errorf("rollback = %+v, want it to undo %s after the move", r, deploy.Name())
	}
	m.wantNoLostWrites()
}

func TestMoveWaitsForAnEarlierDeploy(t *testing.T) {
	m := newReplicatedMesh(t)
	m.record(application("shop", "2", withJobs))
	deploy := do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
	run := do(m, api.BackupMove, moveDatabase)
	if m.tick(); !strings.HasPrefix(m.show(run).Message, "waiting for release") {
		t.Errorf("move = %+v, want it to wait for release %d", m.show(run), deploy.ID)
	}
	m.wantEnd(run, api.RunSucceeded)
	if r := m.showRelease(deploy.ID); r.State != api.ReleaseSucceeded {
		t.Errorf("deploy = %+v, want a success", r)
	}
	m.wantNoLostWrites()
}

func TestMoveNeedsEveryReplicaToStop(t *testing.T) {
	m := newReplicatedMesh(t)
	m.setFault("n3", cutOff)
	m.wantEnd(do(m, api.BackupMove, moveDatabase), api.RunFailed, "stop shop: n3 is unreachable")
	if slices.Contains(m.log, "n2 backup.save") {
		t.Errorf("the hosts did %q, want no dump", m.log)
	}
	wantError(m, api.BackupMove, moveDatabase, "n3 is unreachable, so its replica of shop cannot be stopped")
	m.wantNoLostWrites()

	do(m, api.NodeDrain, api.NodeDrainIn{Node: "n3", Modules: []string{"shop"}}) // the remedy
	m.wantEnd(do(m, api.BackupMove, moveDatabase), api.RunSucceeded)
	m.wantNoLostWrites()
}

func TestMoveKeepsADatabaseThatHasServed(t *testing.T) {
	m := newReplicatedMesh(t)
	m.broken = "n3 start shop"
	run := m.wantEnd(do(m, api.BackupMove, moveDatabase), api.RunFailed, "the data is moved", "could not deploy shop on n3", "run mesh start shop")
	if !slices.ContainsFunc(run.Steps, func(s api.BackupStep) bool { return s.State == api.StepFailed }) {
		t.Errorf("steps = %+v, want a failed one, which makes the CLI exit with 4", run.Steps)
	}
	m.wantNoLostWrites()
	if m.release(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)}); !m.hosts["n3"].runs("shop") {
		t.Error("the remedy has not started the replica on n3")
	}
}

func TestUndoneMoveNamesTheWritesOfAnUnhealthyReplica(t *testing.T) {
	m := newMesh(t)
	m.serving, m.broken = true, "start shop"
	run := do(m, api.BackupMove, moveDatabase)
	kept := "reverted " + run.ID + " database shop"
	m.wantEnd(run, api.RunFailed, kept+" on n4")
	if lost := m.lostWrites("shop", func(number int) bool { return slices.Contains(m.hosts["n4"].data[kept], number) }); len(lost) > 0 {
		t.Errorf("lost writes: %q", lost)
	}
}

func TestMoveWaitsForAJobBeforeItStopsAnything(t *testing.T) {
	m := newReplicatedMesh(t)
	m.holdJobs, m.log = true, nil
	do(m, api.JobStart, api.JobStartIn{Module: "shop", Job: "import"})
	run := do(m, api.BackupMove, moveDatabase)
	m.tick()
	if m.tick(); !strings.Contains(m.show(run).Message, "the job shop/import on n1") {
		t.Errorf("message = %q, want it to name the job", m.show(run).Message)
	}
	do(m, api.BackupCancel, api.BackupModuleIn{Module: "shop"})
	m.wantRun(run, "cancelled by anna", "")

	run, m.holdJobs = do(m, api.BackupMove, moveDatabase), false
	m.wantEnd(run, api.RunSucceeded)
	m.wantNoLostWrites()
}

func TestCancellationDoesNotWaitForAStuckNode(t *testing.T) {
	m := newReplicatedMesh(t)
	m.setFault("n3", frozen)
	m.record(application("shop", "2", withJobs))
	deploy := do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
	m.untilLogged("n1 start shop")
	m.tick()
	cancelled := m.Now()
	do(m, api.ReleaseCancel, api.ReleaseRef{ID: deploy.ID})
	deploy = m.finishRelease(deploy)
	version := container(m.hosts["n1"].running.ResourcesOf("shop")).Env["VERSION"]
	if took := deploy.Finished.Sub(cancelled); deploy.State != api.ReleaseRolledBack || took > time.Minute || version != "1" {
		t.Errorf("the deploy is %s after %s of simulated time, and n1 runs version %s; want version 1 within a minute", deploy.State, took, version)
	}
}

func TestCancelledDeployWaitsForItsMigration(t *testing.T) {
	m := newReplicatedMesh(t)
	m.holdJobs = true
	m.record(application("shop", "2", withJobs))
	deploy := do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
	m.until("the migration runs", func() bool { return len(m.hosts["n1"].jobs) > 0 })
	if r := do(m, api.ReleaseCancel, api.ReleaseRef{ID: deploy.ID}); r.Done() {
		t.Errorf("release = %+v, want it to wait for the job", r)
	}
	if r := m.finishRelease(deploy); r.CancelledBy != "anna" || len(m.hosts["n1"].jobs) > 0 {
		t.Errorf("release = %+v with the jobs %v, want it to be cancelled after its job has ended", r, m.hosts["n1"].jobs)
	}
}

func TestRestorePlansAroundANodeThatHasJustFailed(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.setFault("n1", poweredOff)
	m.setFault("n2", poweredOff)
	m.tick()
	m.wantEnd(do(m, api.BackupRestore, restore("n4", "")), api.RunSucceeded, "n2 may serve the old data", "mesh node forget n1")
	m.wantLayout("postgres@n2 postgres@n4 shop@n4 worker@n3 database@n4")
}

func TestRestoreMovesTheLostReplicaOfAModuleWithoutFiles(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1"))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1", "n2", "n3")
	m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	m.setFault("n2", poweredOff)
	m.skip(time.Minute)
	named := restore("n4", "")
	named.From, named.DryRun = "n2", true
	if got, want := do(m, api.BackupRestore, named).Steps[0].Description, "assign shop to n4 and database shop to postgres@n4"; got != want {
		t.Errorf("first step with --from = %q, want %q", got, want)
	}
	m.wantEnd(do(m, api.BackupRestore, restore("n4", "")), api.RunSucceeded)
	m.wantLayout("postgres@n2 postgres@n4 shop@n1 shop@n3 shop@n4 database@n4")
}

func TestStartFailsIfNoReplicaCanRun(t *testing.T) {
	m := newMesh(t)
	m.setFault("n1", poweredOff)
	m.skip(time.Minute)
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)}, "n1 is unreachable")
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"}, "n1 is unreachable")
}

func TestMoveHoldsModulesThatShareTheDatabaseWithoutAnAssignment(t *testing.T) {
	m := newMesh(t)
	m.serving = true
	do(m, api.AssignmentRemove, api.UnassignIn{Module: "worker", Node: "n3"}) // it runs until the next push
	run := do(m, api.BackupMove, moveDatabase)
	wantError(m, api.AssignmentAdd, api.AssignIn{Module: "worker", Node: "n4"}, "cannot change worker during the move of shop")
	wantError(m, api.NodeForget, api.NodeRef{Node: "n1"}, "cannot change shop during the move of shop")
	m.wantEnd(run, api.RunSucceeded)
	m.wantNoLostWrites()
}

func TestReplicaThatLosesTheBrokerDuringARotationKeepsItsLogin(t *testing.T) {
	t.Parallel()
	// The controller cannot tell a node that it has not missed yet from one that the version has cut off.
	for silence, want := range map[time.Duration]string{0: api.ReleaseRolledBack, time.Minute: api.ReleaseSucceeded} {
		t.Run("silent for "+silence.String(), func(t *testing.T) {
			m := newReplicatedMesh(t)
			do(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: survey.PostgresProvision})
			m.setFault("n3", cutOff)
			m.skip(silence)
			if r := m.finishRelease(do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop"})); r.State != want {
				t.Errorf("release = %+v, want %s", r, want)
			}
			for _, node := range []string{"n1", "n3"} {
				if host := m.hosts[node]; !host.write(host.running.ResourcesOf("shop")) {
					t.Errorf("the replica on %s cannot write", node)
				}
			}
		})
	}
}

func TestMoveRefusesAReplicaWhoseFilesItCannotSee(t *testing.T) {
	m := newMesh(t)
	do(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"shop"}})
	m.pushBehind()
	m.settle()
	do(m, api.NodeUncordon, api.NodeRef{Node: "n1"})
	wantError(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n4"}, "shop is not deployed on n1")
	m.release(api.ReleaseIn{Module: "shop"})
	m.wantEnd(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n4"}), api.RunSucceeded)
}
