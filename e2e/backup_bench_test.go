package e2e

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
)

// chooseDirectoryTarget returns a new target. Its key is in ../key.
func (a undoneApp) chooseDirectoryTarget() string {
	target := a.t.TempDir()
	a.run("mesh backup key --replace >../key; mesh backup target " + target + " --key-file ../key")
	return target
}

// BenchmarkUnchangedBackups measures what a day of hourly backups adds to the target, for a module with 1 GB that does not change.
func BenchmarkUnchangedBackups(b *testing.B) {
	const backups, targetMB = 24, 10
	a := newUndoneApp(meshWithIngress(b), "bench-unchanged")
	defer a.remove()
	a.launchVault()
	a.wantInside("for i in $(seq 1000); do head -c 1000000 /dev/urandom >/data/$i; done", "")
	target := a.chooseDirectoryTarget()
	defer a.run("mesh backup target --remove -y")
	a.run("mesh backup schedule off; mesh backup run $APP")
	repository := backupstore.Open(backupstore.Target{Location: target}, a.name, "", "").Location
	for b.Loop() {
		before := files.DirectorySize(repository)
		if before < 1e9 {
			b.Fatalf("the first backup has %d bytes, want 1 GB", before)
		}
		for range backups {
			a.run("mesh backup run $APP")
		}
		addedMB := float64(files.DirectorySize(repository)-before) / 1e6
		b.ReportMetric(addedMB, "MB-added")
		if addedMB > targetMB {
			b.Errorf("%d backups added %.1f MB, want at most %d", backups, addedMB, targetMB)
		}
	}
}

// BenchmarkShellAtBackup compares the time until mesh database shell --at runs its first query on a database of 100 MB with piping the
// same dump into the same server. The dump has the custom format, so pg_restore takes the place of psql.
func BenchmarkShellAtBackup(b *testing.B) {
	const rounds, rows, maxRatio = 7, 1_000_000, 1.5
	a := newUndoneApp(sharedMesh(b), "bench-past")
	defer a.remove()
	a.launchOrders(fmt.Sprintf("SELECT n, md5(n::text) || md5((-n)::text) FROM generate_series(1, %d) n", rows))
	target := a.chooseDirectoryTarget()
	defer a.run("mesh backup target --remove -y")
	a.run("mesh backup schedule off; mesh backup run $APP; mesh backup password $APP --key-file ../key >../password")
	var listed api.DataBackups
	a.runMeshJSON(&listed, "backup", "ls", a.name)
	backup := listed.Backups[0]
	repository := backupstore.Open(backupstore.Target{Location: target}, a.name, "", "").Location
	inServer := "docker exec -i -u postgres mesh." + node + ".postgres.server "
	pipe := fmt.Sprintf("restic -r %s -p ../password --cache-dir ../cache dump --no-lock %s /%s | "+
		"%s pg_restore --no-owner --no-privileges -d baseline",
		repository, backup.Parts[0].Snapshot, backupstore.StreamName(api.PartDatabase), inServer)
	const query = "SELECT (extract(epoch FROM statement_timestamp()) * 1e6)::bigint, count(*) FROM orders"
	var shells, pipes []time.Duration
	for b.Loop() {
		for range rounds {
			started := time.Now()
			out := a.mustRun("sh", "-ec", `mesh database shell "$0" --at "$1" -- -Atc "$2" 2>/dev/null`, a.name, backup.ID, query)
			var queried, count int64
			if fields, _ := fmt.Sscanf(out, "%d|%d", &queried, &count); fields != 2 || count != rows {
				b.Fatalf("the query printed %q, want a time and %d", out, rows)
			}
			shells = append(shells, time.UnixMicro(queried).Sub(started))

			a.run(inServer + "createdb baseline")
			started = time.Now()
			a.run(pipe)
			pipes = append(pipes, time.Since(started))
			a.run(inServer + "dropdb baseline")
		}
	}
	ratio := medianDuration(shells).Seconds() / medianDuration(pipes).Seconds()
	b.Logf("shell %v; restic dump %v", shells, pipes)
	b.ReportMetric(float64(medianDuration(shells)), "ns/op")
	b.ReportMetric(ratio, "of-restic-dump")
	if ratio > maxRatio {
		b.Errorf("a shell on a backup takes %.2f times a restic dump, want at most %g", ratio, maxRatio)
	}
}

// timeTwentyDeploys starts a deploy every three seconds, or when the last has ended.
func (a undoneApp) timeTwentyDeploys() (took []time.Duration) {
	for next := time.Now(); len(took) < 20; next = next.Add(3 * time.Second) {
		time.Sleep(time.Until(next)) // spreads them over the minute that is measured
		a.write("index.html", "page %d", time.Now().UnixNano())
		started := time.Now()
		a.run("mesh deploy $APP -y")
		took = append(took, time.Since(started))
	}
	return took
}

func (a undoneApp) countMeshBackups(since time.Time) int {
	var listed api.EventListOut
	a.runMeshJSON(&listed, "events", "--type", "backup.succeeded")
	return len(slices.DeleteFunc(listed.Events,
		func(e api.Event) bool { return e.Subject != "module/"+api.MeshBackups || e.At.Before(since) }))
}

// BenchmarkBackupsFollowDeploys counts the mesh's backups that twenty deploys in a minute cause, and compares those deploys with
// twenty that have no target.
func BenchmarkBackupsFollowDeploys(b *testing.B) {
	const backupsPerMinute, maxMedianRatio, maxSlowestRatio = 2, 1.1, 2
	const quiet = 90 * time.Second // outlasts the backup that follows a change
	a := newUndoneApp(meshWithIngress(b), "bench-followed")
	defer a.remove()
	a.write("index.html", "page")
	a.run("mesh launch -y")
	for b.Loop() {
		usual := a.timeTwentyDeploys()
		a.chooseDirectoryTarget()
		a.run("mesh backup schedule '0 0 29 2 *'; mesh backup run") // only changes cause further backups
		time.Sleep(quiet)                                           // the backups of the set-up must not count

		started := time.Now()
		followed := a.timeTwentyDeploys()
		minutes := max(1, time.Since(started).Minutes()) // more if the deploys are slow
		time.Sleep(quiet)                                // the backup of the last deploy must count
		backups := a.countMeshBackups(started)
		a.run("mesh backup target --remove -y")

		median := medianDuration(followed).Seconds() / medianDuration(usual).Seconds()
		slowest := slices.Max(followed).Seconds() / slices.Max(usual).Seconds()
		b.Logf("with a target %v; without %v", followed, usual)
		b.ReportMetric(float64(medianDuration(followed)), "ns/op")
		b.ReportMetric(float64(backups), "backups")
		b.ReportMetric(median, "of-no-target")
		b.ReportMetric(slowest, "slowest-of-no-target")
		if limit := int(math.Round(backupsPerMinute * minutes)); backups < 1 || backups > limit {
			b.Errorf("%.1f minutes of deploys caused %d backups of the mesh, want 1 to %d", minutes, backups, limit)
		}
		if median > maxMedianRatio || slowest > maxSlowestRatio {
			b.Errorf("the median deploy took %.2f times its usual time and the slowest %.2f, want at most %g and %d",
				median, slowest, maxMedianRatio, maxSlowestRatio)
		}
	}
}
