package appbackup

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
	"github.com/mesh-control/mesh/schema"
)

var deployShop = api.ReleaseIn{Module: "shop"}

// wantLog compares what the hosts have done since the last call.
func (m *mesh) wantLog(want string) {
	m.t.Helper()
	if got := strings.Join(m.log, ", "); got != want {
		m.t.Errorf("the hosts did %q, want %q", got, want)
	}
	m.log = nil
}

func (m *mesh) wantPlanWarning(in api.ReleaseIn, want string) {
	m.t.Helper()
	if got := fmt.Sprint(do(m, api.ReleasePreview, in).Warnings); !strings.Contains(got, want) {
		m.t.Errorf("warnings = %s, want %q", got, want)
	}
}

// wantPoints compares the contents of shop's restore points, newest first.
func (m *mesh) wantPoints(want ...string) []storedPoint {
	m.t.Helper()
	points, err := readPoints(m.t.Context(), m.Store, "shop")
	m.check(err)
	var got []string
	for _, point := range points {
		got = append(got, survey.DescribeWithNodes(point.Parts))
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("restore points = %q, want %q", got, want)
	}
	return points
}

func withOutsideImage(tag string) func(*schema.Manifest) {
	return func(m *schema.Manifest) {
		m.Artifacts = map[string]schema.Built{"image": {Upstream: &schema.BuiltUpstream{Reference: "wiki:" + tag, Digest: schema.Digest([]byte(tag))}}}
	}
}

func withRestorePoints(when string) func(*schema.Manifest) {
	return func(m *schema.Manifest) { m.RestorePoints = when }
}

func TestRollbackThatKeepsTheConfigNamesThePointAfterItsBuild(t *testing.T) {
	m := newRemovableMesh(t)
	for _, version := range []string{"2", "3"} {
		m.record(application("shop", version, withVolume))
		m.release(deployShop)
	}
	points, err := readPoints(t.Context(), m.Store, "shop")
	m.check(err)
	do(m, api.ConfigChange, api.ConfigChangeIn{Module: "shop", Set: map[string]string{"TITLE": "new"}, Plain: true})
	m.release(deployShop)
	m.wantPlanWarning(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback, KeepConfig: true}, "before shop v3: "+points[0].Undo)
}

func TestNewBuildFollowsARestorePoint(t *testing.T) {
	const all, database = "database shop of n2, volume files of n1", "database shop of n2"
	m := newRemovableMesh(t)
	m.record(application("shop", "2", withVolume))
	m.release(deployShop)
	m.wantLog("n2 backup.save, n1 backup.save, n1 start shop")
	m.wantPlanWarning(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}, "before shop v2: "+m.wantPoints(all)[0].Undo)

	m.hosts["n1"].savedBytes = 1e11
	m.record(application("shop", "3", withVolume))
	if got := fmt.Sprint(m.finishRelease(do(m, api.ReleaseStart, deployShop)).Warnings); !strings.Contains(got, "lacks the volume files, of over 250MB") {
		t.Errorf("warnings = %s, want the large volume", got)
	}
	m.wantPoints(database, all)

	for _, version := range []string{"4", "5"} { // the second plan knows the size
		m.record(application("shop", version, withVolume, withRestorePoints(schema.RestorePointsRequired)))
		m.pushBehind()
		m.settle()
	}
	m.wantPoints(all, all, database, all)
}

func TestDeployChangesNothingIfAHostCannotWriteItsPoint(t *testing.T) {
	const want = "back up volume files to a restore point on n1"
	m := newRemovableMesh(t)
	m.hosts["n1"].lacksRestic = true
	m.hosts["n1"].report()
	m.record(application("shop", "2", withVolume))
	r := m.finishRelease(do(m, api.ReleaseStart, deployShop))
	if r.State != api.ReleaseFailed || !strings.Contains(r.Message, want) || !strings.Contains(r.Message, "mesh deploy shop --no-backup") {
		t.Errorf("release = %s: %s, want a failure with %q and the way out", r.State, r.Message, want)
	}
	if slices.Contains(m.log, "n1 start shop") {
		t.Errorf("the hosts did %q, want no start", m.log)
	}
	m.wantPoints()

	m.log = nil
	m.release(api.ReleaseIn{Module: "shop", NoBackup: true})
	m.wantLog("n1 start shop")
	m.release(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback})
	m.wantLog("n1 start shop")
}

func TestReleaseJobFollowsARestorePoint(t *testing.T) {
	m := newRemovableMesh(t)
	do(m, api.BackupTargetRemove, api.None{})
	m.serving = false
	before := slices.Clone(m.hosts["n2"].data["database shop"])
	m.record(application("shop", "2", withVolume, withJobs))
	release := m.finishRelease(do(m, api.ReleaseStart, deployShop))
	m.wantLog("n2 backup.save, n1 shop/migrate, n1 start shop")
	point := m.wantPoints("database shop of n2")[0]
	undo := "mesh backup restore shop " + point.ID + " --with-version"
	if got := release.UndoCommands(); !slices.Equal(got, []string{undo}) {
		t.Errorf("commands = %q, want %q", got, undo)
	}
	m.wantPlanWarning(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}, "before shop/migrate ran for shop v2: "+undo)

	m.record(application("shop", "3", withVolume, withJobs))
	m.release(api.ReleaseIn{Module: "shop", NoBackup: true})
	m.wantLog("n1 shop/migrate, n1 start shop")
	m.wantPlanWarning(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback, ToVersion: 1}, undo)
	m.wantPlanWarning(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}, "no restore point has the data from before shop/migrate ran for shop v3")
	m.wantEnd(do(m, api.BackupRestore, restoreOf(point.ID)), api.RunSucceeded)
	if got := m.hosts["n2"].data["database shop"]; !slices.Equal(got, before) {
		t.Errorf("rows = %v, want %v", got, before)
	}
}

func TestNewOutsideImageFollowsARestorePointBesideABackup(t *testing.T) {
	const all = "database shop of n2, volume files of n1"
	m := newRemovableMesh(t)
	m.record(application("shop", "2", withVolume, withOutsideImage("1")))
	backup := do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0]
	m.release(deployShop)
	m.wantEnd(backup, api.RunSucceeded)
	m.record(application("shop", "3", withVolume, withOutsideImage("1"), withRestorePoints(schema.RestorePointsMigrations)))
	m.release(deployShop)
	first := m.wantPoints(all)[0]

	m.hosts["n1"].evicted = []string{first.ID}
	m.record(application("shop", "4", withVolume, withOutsideImage("2")))
	m.pushBehind()
	m.settle()
	if m.wantPoints(all)[0].ID == first.ID {
		t.Error("the evicted point is listed, want that of the push")
	}
	if m.hosts["n2"].points[first.Parts[0].Snapshot] != "" {
		t.Error("n2 has its part of the point that n1 has evicted")
	}
}

func TestDeployWithoutItsRestorePoint(t *testing.T) {
	m := newRemovableMesh(t)
	m.hosts["n2"].savedBytes = 1e9
	m.backUp()
	m.record(application("shop", "2", withVolume, withJobs))

	m.broken = "n2 backup.save"
	if r := m.finishRelease(do(m, api.ReleaseStart, deployShop)); !strings.Contains(r.Message, "--no-backup") {
		t.Errorf("release after a failed dump = %s: %s, want a failure with the way out", r.State, r.Message)
	}
	m.wantLog("n2 backup.save")

	m.setFault("n2", frozen)
	if r := m.finishRelease(do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", BackupSeconds: 1})); r.State != api.ReleaseFailed {
		t.Errorf("release that requires its point = %s, want a failure", r.State)
	}
	m.setFault("n2", "")
	m.wantPoints()

	m.hosts["n2"].old = true
	m.hosts["n2"].report()
	m.log = nil
	if r := m.finishRelease(do(m, api.ReleaseStart, deployShop)); !strings.Contains(r.Message, "mesh-host on n2 is from an earlier release") {
		t.Errorf("release with an old host = %s: %s, want a failure that names it", r.State, r.Message)
	}
	m.wantLog("")
}

func TestReleaseJobGetsItsPointAtAnySize(t *testing.T) {
	m := newRemovableMesh(t)
	m.hosts["n2"].savedBytes = 1e11
	m.backUp()
	m.record(application("shop", "2", withVolume, withJobs))
	m.release(deployShop)
	m.wantLog("n2 backup.save, n1 shop/migrate, n1 start shop")
	m.wantPoints("database shop of n2")
}

func TestReleaseJobDoesNotRunWhileItsPointCannotBeWritten(t *testing.T) {
	m := newRemovableMesh(t)
	m.release(api.ReleaseIn{Module: "postgres", Kind: api.ReleaseScale, Stopped: new(true)})
	m.record(application("shop", "2", withVolume, withJobs))
	m.log = nil
	r := m.finishRelease(do(m, api.ReleaseStart, deployShop))
	if r.State != api.ReleaseFailed || !strings.Contains(r.Message, "mesh deploy shop --no-backup") {
		t.Errorf("release = %s: %s, want a failure with the way out", r.State, r.Message)
	}
	m.wantLog("n2 backup.save")
}

func TestPointAndItsUndoHaveOnlyTheDatabasesOfALargeVolume(t *testing.T) {
	const want = "database shop, databases in volume files"
	m := newRemovableMesh(t)
	m.hosts["n1"].savedBytes = 1e11
	m.hosts["n1"].hasSQLite = true
	m.record(application("shop", "2", withVolume, withOutsideImage("1")))
	if got := m.finishRelease(do(m, api.ReleaseStart, deployShop)).Warnings; len(got) > 0 {
		t.Errorf("warnings = %q, want none", got)
	}
	m.wantEnd(do(m, api.BackupRestore, restoreOf(m.wantPoints(allOfShop)[0].ID)), api.RunSucceeded)
	for _, point := range m.wantPoints(allOfShop, allOfShop) {
		if got := api.DescribeParts(point.Parts); got != want {
			t.Errorf("the point %s has %q, want %q", point.Reason, got, want)
		}
	}
}

func TestReleaseJobWaitsForASlowRestorePoint(t *testing.T) {
	m := newRemovableMesh(t)
	m.record(application("shop", "2", withVolume, withJobs))
	m.setFault("n2", frozen)
	release := do(m, api.ReleaseStart, deployShop)
	m.tick()
	m.skip(api.DefaultBackupTimeout + time.Second)
	m.tick()
	m.wantLog("")

	m.setFault("n2", "")
	if release = m.finishRelease(release); len(release.UndoCommands()) != 1 {
		t.Errorf("release = %s with %q, want one command to undo it", release.State, release.Warnings)
	}
	m.wantLog("n2 backup.save, n1 shop/migrate, n1 start shop")
}

func TestLongReleaseJobSavesTheDatabaseThatItShares(t *testing.T) {
	m := newMesh(t)
	m.record(application("worker", "2", withJobs))
	m.release(api.ReleaseIn{Module: "worker"})
	if point := m.wantPoints("database shop of n2")[0]; point.Undo != "mesh backup restore shop "+point.ID {
		t.Errorf("command = %q, want one that keeps the version of shop", point.Undo)
	}
}

func TestLongCancelledDeployStopsItsRestorePoint(t *testing.T) {
	m := newRemovableMesh(t)
	m.record(application("shop", "2", withVolume, withJobs))
	m.setFault("n2", frozen)
	release := do(m, api.ReleaseStart, deployShop)
	m.tick()
	do(m, api.ReleaseCancel, api.ReleaseRef{ID: release.ID})
	m.settle()
	m.wantLog("")
	m.setFault("n2", "")
	m.release(deployShop)
	m.wantLog("n2 backup.save, n1 shop/migrate, n1 start shop")
}

func TestJobsCanChange(t *testing.T) {
	in := restorepoint.Deploy{Module: "shop", Jobs: []string{"shop/migrate"}, Manifest: schema.Manifest{Resources: []schema.Resource{
		{ID: "migrate", Image: "app", Mounts: []schema.Mount{{Volume: "sqlite"}, {Volume: "uploads", ReadOnly: true}, {Source: "/srv/shop/db"}}},
		{ID: "web", Image: "app", Mounts: []schema.Mount{{Volume: "sqlite"}, {Volume: "uploads"}, {Source: "/srv/shop"}}},
		{ID: "db", Image: "postgres", Mounts: []schema.Mount{{Volume: "tables"}}},
	}}}
	for name, want := range map[string]bool{"sqlite": true, "uploads": false, "tables": true, "name-before-a-rename": true, "/srv/shop": true} {
		if got := jobsCanChange(in, api.BackupPart{Name: name}); got != want {
			t.Errorf("jobsCanChange(%s) = %t, want %t", name, got, want)
		}
	}
}
