package appbackup

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// startSlowBackup returns once the scheduled backup of shop is uploading.
func (m *mesh) startSlowBackup() {
	m.targetSlow = true
	m.exec(`INSERT INTO mesh.due_backups (module, start_at) VALUES ('shop', mesh.mesh_now()) ON CONFLICT DO NOTHING`)
	m.skip(resumeDelay)
	m.until("shop uploads", func() bool { return len(m.uploads()) > 0 })
	m.log = nil
}

// uploads returns the nodes of the unfinished uploads.
func (m *mesh) uploads() (nodes []string) {
	for _, c := range m.pendingCommands() {
		if c.isUpload() {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

func (m *mesh) wantWaiting(r api.Release, obstacle string) {
	m.t.Helper()
	for range 5 {
		m.tick()
	}
	if got := m.showRelease(r.ID).Message; !strings.Contains(got, obstacle) {
		m.t.Errorf("message = %q, want %q", got, obstacle)
	}
}

func TestReleaseStopsTheScheduledBackupWhichStaysDue(t *testing.T) {
	m := newMesh(t)
	m.startSlowBackup()
	m.record(application("shop", "2", withVolume))
	m.release(api.ReleaseIn{Module: "shop", NoBackup: true})
	m.wantLog("n2 restore.commit, n1 start shop")

	m.startSlowBackup()
	m.record(application("worker", "2", withJobs))
	m.release(api.ReleaseIn{Module: "worker"})
	m.wantLog("n2 restore.commit, n2 backup.save, n3 worker/migrate, n3 start worker")
	m.wantFindings(noBackupYet("shop"))

	// The third attempt dumps to the disk, so a release neither stops it nor waits for its upload.
	dumped := slices.Clone(m.hosts["n2"].data["database shop"])
	m.startSlowBackup()
	m.record(application("shop", "3", withVolume, withJobs))
	m.release(api.ReleaseIn{Module: "shop", NoBackup: true})
	m.wantLog("n1 shop/migrate, n1 start shop")
	m.targetSlow = false
	m.wantBackupsAfter(time.Minute, "_mesh=0 shop=1")
	if parts := m.stored["shop"][0].Parts; len(parts) != 2 || !slices.Equal(m.snapshots[parts[0].Snapshot], dumped) {
		t.Errorf("parts = %+v, want the volume, and the database with the rows %v", parts, dumped)
	}
	var alerts int
	m.check(m.Store.QueryRow(t.Context(), `SELECT count(*) FROM mesh.outbox WHERE type = 'backup.failed'`).Scan(&alerts))
	if alerts != 0 {
		t.Errorf("events backup.failed = %d, want none", alerts)
	}
}

func TestMigrationAndAnOperatorsBackupWaitForEachOther(t *testing.T) {
	m := newMesh(t)
	m.targetSlow = true
	m.holdJobs = true
	first := do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0]
	m.record(application("shop", "2", withVolume, withJobs))
	release := do(m, api.ReleaseStart, deployShop)
	m.wantWaiting(release, "mesh backup cancel shop")
	m.wantLog("")

	do(m, api.BackupCancel, api.BackupModuleIn{Module: "shop"})
	m.wantEnd(first, api.RunFailed, "cancelled by anna")
	m.until("the migration runs", func() bool { return len(m.hosts["n1"].jobs) > 0 })
	m.wantLog("n2 restore.commit, n2 backup.save")

	m.targetSlow = false
	second := do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0]
	m.wantWaiting(release, "shop/migrate")
	m.holdJobs = false
	m.wantRun(second, "", "n1 shop/migrate, n1 start shop, n2 backup.save, n1 backup.save, n2 backup.record, n2 backup.expire")
}

func TestCancellationStopsTheNodeThatUploads(t *testing.T) {
	m := newMesh(t)
	run := do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0]
	m.untilLogged("n2 backup.save")
	m.targetSlow = true
	m.tick()
	do(m, api.BackupCancel, api.BackupModuleIn{Module: "shop"})
	m.wantRun(run, "back up volume files on n1: cancelled by anna", "n2 backup.save, n1 restore.commit")
}

func TestNodeRunsOneScheduledUploadAtATime(t *testing.T) {
	m := newEmptyMesh(t)
	for i := range 3 {
		module := "app" + strconv.Itoa(i)
		m.record(application(module, "1", withVolume))
		m.assignAndDeploy(api.AssignIn{Module: module}, "n3")
	}
	m.targetSlow = true
	m.skip(m.untilNextBackup())
	m.skip(time.Hour)
	if got, want := m.uploads(), []string{"n1", "n2"}; !slices.Equal(got, want) {
		t.Errorf("uploads = %q, want that of the mesh and one database: %q", got, want)
	}
	m.wantFindings(noBackupYet("app0"), noBackupYet("app1"), noBackupYet("app2"))
	m.targetSlow = false
	m.wantBackupsAfter(time.Second, "_mesh=1 app0=1 app1=1 app2=1")
	if !m.commands[command.BackupSave.Name].Background {
		t.Error("a scheduled upload has the normal priority, want a low one")
	}
}

func TestProviderWaitsForItsConsumersJobs(t *testing.T) {
	m := newReplicatedMesh(t)
	deployPostgres := func(version string) api.Release {
		manifest := postgres()
		manifest.Resources[0].Env = map[string]string{"VERSION": version}
		m.record(manifest)
		return do(m, api.ReleaseStart, api.ReleaseIn{Module: "postgres", NoBackup: true})
	}
	m.holdJobs = true
	do(m, api.JobStart, api.JobStartIn{Module: "shop", Job: "import"})
	release := deployPostgres("2")
	m.wantWaiting(release, "a running job of a module that uses postgres")
	m.holdJobs = false
	m.finishRelease(release)
	m.wantLog("n1 shop/import, n2 start postgres")

	m.holdJobs = true
	do(m, api.JobStart, api.JobStartIn{Module: "shop", Job: "import"})
	release = deployPostgres("3")
	m.tick()
	m.skip(5 * time.Minute)
	if got := fmt.Sprint(m.finishRelease(release).Warnings); !strings.Contains(got, "still running after five minutes") {
		t.Errorf("warnings = %s, want one about the job", got)
	}
	if r := m.finishRelease(do(m, api.ReleaseStart, api.ReleaseIn{Module: "postgres", Kind: api.ReleaseRollback})); r.Finished.Sub(r.Created) > time.Minute {
		t.Errorf("the rollback took %s on the simulated clock, want it not to wait", r.Finished.Sub(r.Created))
	}
}
