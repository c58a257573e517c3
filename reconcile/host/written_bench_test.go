package host_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/schema"
)

// BenchmarkDeployOnContainerdStore compares the two image stores of one Docker version. Each container generates 600 files, and
// changes the owner of 2,000.
func BenchmarkDeployOnContainerdStore(b *testing.B) {
	const target = 1.5
	overlay2 := newNodeOn(b, testenv.RecentDocker(b, testenv.Overlay2Store))
	containerd := newNodeOn(b, testenv.RecentDocker(b, testenv.ContainerdStore))
	deploy := func(n *node) time.Duration {
		started := time.Now()
		n.mustApply(n.assetGenerator(fmt.Sprint(n.gen)))
		elapsed := time.Since(started)
		assertEqual(b, "output of chown", n.execApp("m/web", "chown", "/library"), "")
		return elapsed
	}
	for _, n := range []*node{overlay2, containerd} {
		n.useImageWithLibrary(2000)
		deploy(n)
	}
	var baseline, measured time.Duration
	for b.Loop() {
		for range 5 {
			baseline += deploy(overlay2)
			measured += deploy(containerd)
		}
	}
	ratio := measured.Seconds() / baseline.Seconds()
	b.ReportMetric(baseline.Seconds()/float64(5*b.N), "s-on-overlay2")
	b.ReportMetric(ratio, "of-overlay2")
	b.ReportMetric(0, "ns/op")
	if ratio > target {
		b.Errorf("a deploy on the containerd store takes %.2f of its time on overlay2, want at most %g", ratio, target)
	}
}

// BenchmarkPointsOfUnchangedFiles measures the restore points of ten deploys of a module with 200 MB that do not change, beside one
// small file that does. It then restores each point after deleting the others.
func BenchmarkPointsOfUnchangedFiles(b *testing.B) {
	const deploys, size, target = 10, 200_000_000, 250_000_000
	for b.Loop() {
		n := newNode(b)
		web := n.appContainer("shop/web", "idle")
		web.Mounts = []schema.Mount{dataMount}
		n.mustApply(web)
		volume, err := n.host.DataMachine().Volume(b.Context(), "shop", dataMount.Volume, false)
		check(b, err)
		uploads := make([]byte, size)
		rand.Read(uploads)
		check(b, os.WriteFile(filepath.Join(volume, "uploads"), uploads, 0o644))
		var saved []api.BackupPart
		for i := range deploys {
			check(b, os.WriteFile(filepath.Join(volume, "note"), fmt.Append(nil, i), 0o644))
			saved = append(saved, n.runOnDeployPoint(command.BackupSave, i, dataPart).Parts[0])
			web.Env = map[string]string{"VERSION": fmt.Sprint(i)}
			n.mustApply(web)
		}
		points := appdata.PointsPath(n.layout.State)
		used := diskUsage(b, points)
		b.ReportMetric(float64(used)/1e6, "MB-of-points")
		if used > target {
			b.Errorf("%d points take %d bytes, want at most %d", deploys, used, target)
		}

		n.mustApply()
		all := points + ".all"
		check(b, os.Rename(points, all))
		for i, part := range saved {
			check(b, os.RemoveAll(points))
			check(b, os.CopyFS(filepath.Join(points, fmt.Sprint("shop.", i)), os.DirFS(filepath.Join(all, fmt.Sprint("shop.", i)))))
			check(b, os.RemoveAll(filepath.Join(all, fmt.Sprint("shop.", i))))
			for _, step := range []command.Kind{command.RestoreStage, command.RestoreSwap, command.RestoreCommit} {
				n.runOnDeployPoint(step, i, part)
			}
			for name, want := range map[string][]byte{"uploads": uploads, "note": fmt.Append(nil, i)} {
				got, err := os.ReadFile(filepath.Join(volume, name))
				check(b, err)
				assertEqual(b, fmt.Sprintf("%s is as in point %d", name, i), bytes.Equal(got, want), true)
			}
		}
	}
	b.ReportMetric(0, "ns/op")
}

// diskUsage counts a file with several links once.
func diskUsage(t testing.TB, dir string) (bytes int64) {
	out, err := exec.Command("du", "--summarize", "--block-size=1", dir).Output()
	check(t, err)
	_, err = fmt.Sscan(string(out), &bytes)
	check(t, err)
	return bytes
}
