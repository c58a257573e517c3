package host_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// BenchmarkBackupPause measures the longest pause for 1 GiB, while a container rewrites 1% of the files.
// The baseline is a plain copy of the volume.
func BenchmarkBackupPause(b *testing.B) {
	const size = 1 << 30
	for _, c := range []struct {
		files  int
		target time.Duration // 0 for none
	}{{files: 10_000, target: 2 * time.Second}, {files: 100_000}, {files: 1}} {
		b.Run(fmt.Sprintf("files=%d", c.files), func(b *testing.B) {
			n := newNode(b)
			writer := n.banksContainer()
			writer.Command, writer.Health = nil, nil
			writer.Entrypoint = []string{"/bin/sh", "-c", `trap exit TERM; while sleep 0.2; do n=$((n+1)); for f in /data/0/*; do echo $n 1<>$f; done; done`}
			n.mustApply(writer)
			dir, err := n.host.DataMachine().Volume(b.Context(), "shop", dataMount.Volume, false)
			check(b, err)
			content := make([]byte, size/c.files)
			for i := range c.files {
				rand.Read(content)
				check(b, os.MkdirAll(fmt.Sprintf("%s/%d", dir, i%100), 0o755))
				check(b, os.WriteFile(fmt.Sprintf("%s/%d/%d", dir, i%100, i), content, 0o644))
			}
			started := time.Now()
			check(b, os.CopyFS(b.TempDir(), os.DirFS(dir)))
			plainCopy := time.Since(started)
			time.Sleep(mirror.SettleTime)
			var longest time.Duration
			for b.Loop() {
				out := n.runBackupCommand(command.BackupSave, dataPart)
				assertEqual(b, "cause of a live copy", out.Parts[0].Live, "")
				longest = max(longest, time.Duration(out.PausedMillis)*time.Millisecond)
			}
			b.ReportMetric(float64(longest.Milliseconds()), "ms-paused")
			b.ReportMetric(longest.Seconds()/plainCopy.Seconds(), "of-copy")
			if c.target > 0 && longest > c.target {
				b.Errorf("pause = %s, want at most %s", longest, c.target)
			}
		})
	}
}
