package e2e

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
)

// BenchmarkUnchangedBackups measures what a day of hourly backups adds to the target, for a module with 1 GB that does not change.
func BenchmarkUnchangedBackups(b *testing.B) {
	const backups, targetMB = 24, 10
	a := newUndoneApp(meshWithIngress(b), "bench-unchanged")
	defer a.remove()
	a.launchVault()
	a.wantInside("for i in $(seq 1000); do head -c 1000000 /dev/urandom >/data/$i; done", "")
	target := b.TempDir()
	a.run(fmt.Sprintf("mesh backup key --replace >%s/key; mesh backup target %s --key-file %[1]s/key", b.TempDir(), target))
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
