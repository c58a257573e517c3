package appbackup

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// recoverFromFile replaces the first node's machine with an empty one, and does the installer's part of a recovery from a file.
func (m *mesh) recoverFromFile(first string) {
	m.tick()
	m.backUpMesh()()
	m.wipe(first)
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		m.check(PrepareRecovery(ctx, m.Context(), tx, backupfile.Summary{Node: first}, false))
		m.check(abandonRuns(ctx, nil, tx, extension.Restore{})) // the installer runs the hooks afterwards
		last, err := delivery.ReadPushed(ctx, tx, first)
		m.check(err)
		_, err = m.config.Delivery.Send(ctx, m.Context(), tx, delivery.Origin{}, delivery.UpdateTo(last, parts.Set{}))
		return err
	})
	m.tick()
	m.log = nil
}

// pushAll returns the modules that the push has held back.
func (m *mesh) pushAll() (blocked []string) {
	for _, push := range m.pushBehind() {
		for _, b := range push.Blocked {
			blocked = append(blocked, b.Module)
		}
	}
	m.settle()
	return blocked
}

func withPath(m *schema.Manifest) {
	m.Resources[0].Mounts = append(m.Resources[0].Mounts, schema.Mount{Source: "/srv/uploads", Target: "/uploads"})
}

func TestPushHoldsBackLostFilesUntilTheyAreRestored(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume, withPath))
	m.record(application("site", "1", withoutDatabase))
	m.record(application("ingress", "1", withoutDatabase, withVolume))
	for _, module := range []string{"shop", "site", "ingress"} {
		m.assignAndDeploy(api.AssignIn{Module: module}, "n1")
	}
	m.backUp()
	m.recoverFromFile("n1")
	wantError(m, api.BackupRestore, recoverLost("n1"), "was not recovered from its backup target")
	if got := m.pushAll(); !slices.Equal(got, []string{"shop"}) {
		t.Errorf("held back = %q, want shop", got)
	}
	m.wantRunningOn("site", "n1")
	m.wantRunningOn("ingress", "n1")
	m.wantRunningOn("shop")
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)}, "incomplete")
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}, "incomplete")
	m.wantFix("backup.incomplete", "shop", "run mesh backup restore shop --only files,")
	if do(m, api.BackupStatusShow, api.None{}).Next.IsZero() {
		t.Error("the schedule is paused")
	}

	run := m.finish(do(m, api.BackupRestore, restore("", api.OnlyFiles)))
	if want := "mesh push --behind starts shop"; run.State != api.RunSucceeded || run.Message != want {
		t.Fatalf("the restore %s with the message %q, want a success with %q", run.State, run.Message, want)
	}
	m.pushAll()
	m.wantRunningOn("shop", "n1")
}

func TestRestoreAfterARecoveryFromAFileRecreatesTheDatabaseAndImages(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.recoverFromFile("n2")
	m.pushAll()
	m.wantRunningOn("shop")
	m.wantRunningOn("worker")
	m.wantFix("backup.incomplete", "shop", "run mesh backup restore shop --only database,")
	m.registryLost = true

	run := m.finish(do(m, api.BackupRestore, restore("", api.OnlyDatabase)))
	if want := "mesh push --behind starts shop and worker"; run.State != api.RunSucceeded || !strings.HasSuffix(run.Message, want) {
		t.Fatalf("the restore %s with the message %q, want a success with %q", run.State, run.Message, want)
	}
	if m.registryLost {
		t.Errorf("the hosts did %q, want a download of the images", m.log)
	}
	m.pushAll()
	m.wantRunningOn("worker", "n3")
	m.wantFindings()
	m.serving = true
	m.wantNoLostWrites()
}

func TestAdoptionStartsAModuleOnAnEmptyDatabaseWithoutATarget(t *testing.T) {
	m := newReplicatedMesh(t)
	m.serving = false
	m.record(application("idle", "1", withoutDatabase, withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "idle"}, "n2")
	m.release(api.ReleaseIn{Module: "idle", Kind: api.ReleaseScale, Stopped: new(true)})
	do(m, api.BackupTargetRemove, api.None{})
	m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0]) // its restore point is lost with n2
	m.recoverFromFile("n2")
	m.pushAll()
	m.wantRunningOn("shop")
	m.wantFix("backup.incomplete", "shop", "the mesh has no backup target, so accept the data as it is with mesh backup adopt shop")

	do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
	do(m, api.BackupAdopt, api.AdoptIn{Module: "idle"})
	m.pushAll()
	m.wantRunningOn("shop", "n1", "n3")
	m.wantRunningOn("idle")
	before := len(m.writes)
	m.serving = true
	m.tick()
	if got := len(m.writes) - before; got != 2 {
		t.Errorf("writes = %d, want one of each replica", got)
	}
}

func TestOnlyServerGetsItsDataBackAfterARecoveryFromAFile(t *testing.T) {
	for name, returnData := range map[string]func(*mesh){
		"restore": func(m *mesh) { m.wantEnd(do(m, api.BackupRestore, restoreOf("")), api.RunSucceeded) },
		"import": func(m *mesh) {
			do(m, api.BackupTargetRemove, api.None{})
			m.snapshots["dump"] = []int{}
			m.wantEnd(do(m, api.BackupImport, api.DatabaseImportIn{Module: "shop", Upload: api.DumpUpload{ID: "dump", Node: "n2"}}),
				api.RunSucceeded)
			m.pushAll()
			m.wantRunningOn("shop") // its files are still missing
			do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newEmptyMesh(t)
			m.record(application("shop", "1", withVolume, withPath, withJobs))
			m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n2")
			m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
			m.recoverFromFile("n2")
			m.record(application("shop", "rebuilt", withVolume, withPath, withJobs))
			m.pushAll()
			m.wantNotLogged("start shop", "migrate")

			returnData(m)
			m.pushAll()
			m.wantRunningOn("shop", "n2")
			if !slices.Contains(m.log, "n2 shop/migrate") {
				t.Errorf("the hosts did %q, want the release job", m.log)
			}
		})
	}
}

func TestFurtherLostNodeIsHeldBackWhenItJoinsEmpty(t *testing.T) {
	m := newMesh(t)
	m.setFault("n1", poweredOff)
	m.recoverFromFile("n4")
	m.wantLayout("postgres@n2 shop@n1 worker@n3 database@n2")
	m.wipe("n1")
	m.setFault("n1", "")
	m.tick()
	m.wantLayout("postgres@n2 shop@n1 worker@n3 database@n2 stopped:shop")

	do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
	m.hosts["n1"].report() // it is still empty
	m.pushAll()
	m.wantRunningOn("shop", "n1")
}

func TestRecoveryFromAFileKeepsAModuleThatHasMovedRunning(t *testing.T) {
	m := newMesh(t)
	restoreMesh := m.backUpMesh()
	m.wantSuccess(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n3"}))
	restoreMesh()
	m.recoverFromFile("n1")
	do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
	m.pushAll()
	m.wantRunningOn("shop", "n3")
	m.wantNotLogged("stop shop")
}

func TestDataThatRelease6AwaitsIsHeldBack(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.exec(`UPDATE mesh.backup_settings SET next_at = NULL, awaited = '{"shop": ["files"], "worker": [], "removed": ["files"]}'`)
	m.skip(time.Minute)
	m.wantFindings("backup.incomplete: a recovery, restore or move has left the files of shop incomplete")
	m.skip(24 * time.Hour)
	if got, want := m.finishAll(), "_mesh=1 shop=1"; got != want {
		t.Errorf("backups = %s, want %s", got, want)
	}

	m.pushAll()
	do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
	m.pushAll()
	m.wantNotLogged("stop shop")
	m.wantLayout("postgres@n2 shop@n1 worker@n3 database@n2")
}
