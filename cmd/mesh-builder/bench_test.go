package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// BenchmarkImageRebuild measures how long mesh-builder takes to rebuild an image after a one-line change. The
// baseline does the same with git clone, buildctl and an image push, using a separate BuildKit daemon and
// registry. The "of-buildctl" metric is mesh-builder's time divided by the baseline's, and should be at most
// 1.25.
func BenchmarkImageRebuild(b *testing.B) {
	repo := busyboxRepo(b, "RUN /busybox head -c 50000000 /dev/urandom > /dependencies\nCOPY src /src\nRUN /busybox cat /src/* > /program\n")
	for i := range 200 {
		repo.Write(fmt.Sprintf("src/%d.txt", i), strings.Repeat(fmt.Sprintln("line of file", i), 100))
	}
	ours, theirs := registrytest.Start(b), registrytest.StartPlain(b)
	build := buildArguments(b, repo, ours)
	baseline := testenv.StartBuildKit(b, testenv.BuildKitOptions{Allow: []string{"http://" + theirs}}).Address
	program, buildctl, changes := testenv.Program(b, "."), testenv.Buildctl(b), 0
	rebuild := func() (mesh, reference time.Duration) {
		changes++
		repo.Write("src/changed.txt", strconv.Itoa(changes))
		repo.Commit("change one line")
		dir := b.TempDir()
		return timeCommand(b, program, build...), timeCommand(b, "git", "clone", "--depth=1", repo.URL(), dir) +
			timeCommand(b, buildctl, "--addr", baseline, "build", "--frontend", "dockerfile.v0", "--local", "context="+dir, "--local", "dockerfile="+dir,
				"--opt", "force-network-mode=none", "--output", "type=image,push=true,registry.insecure=true,name="+theirs+"/modules/m/i")
	}
	rebuild() // fills the caches
	before := storedBytes(b, ours)
	var mesh, reference time.Duration
	for b.Loop() {
		m, r := rebuild()
		mesh, reference = mesh+m, reference+r
	}
	b.ReportMetric(float64(mesh)/float64(b.N), "ns/op")
	b.ReportMetric(float64(mesh)/float64(reference), "of-buildctl")
	b.ReportMetric(float64(storedBytes(b, ours)-before)/float64(b.N)/1e3, "kB-stored/op")
}

// BenchmarkImageLargeLayer measures the builder's peak resident memory while it publishes an
// incompressible 2 GiB layer. The target is under 100 MB.
func BenchmarkImageLargeLayer(b *testing.B) {
	repo := busyboxRepo(b, "RUN /busybox dd if=/dev/urandom of=/large bs=1M count=2048\n")
	build, program := append(buildArguments(b, repo, registrytest.Start(b)), "--no-cache"), testenv.Program(b, ".")
	var peak int64
	for b.Loop() {
		peak = max(peak, measurePeakMemory(b, exec.Command(program, build...)))
	}
	b.ReportMetric(float64(peak)/1e6, "peak-MB")
	if peak == 0 || peak >= 100e6 {
		b.Errorf("peak memory = %d bytes, want under 100 MB", peak)
	}
}

func buildArguments(b *testing.B, repo *testenv.Repo, store *registrytest.Registry) []string {
	config := store.Config()
	return []string{
		"build", repo.URL(), "--work", b.TempDir(), "--buildkit", testenv.StartBuildKit(b, testenv.BuildKitOptions{}).Address, "--toolchain", "container",
		"--store-credential", writeCredential(b, schema.Credential{URL: config.URL, Fingerprint: config.Fingerprint, Password: config.Token}),
	}
}

func timeCommand(b *testing.B, name string, args ...string) time.Duration {
	b.Helper()
	started := time.Now()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		b.Fatalf("%s: %v\n%s", name, err, out)
	}
	return time.Since(started)
}

func storedBytes(b *testing.B, store *registrytest.Registry) (total int64) {
	blobs, _ := filepath.Glob(filepath.Join(store.Dir, "docker/registry/v2/blobs/sha256/*/*/data"))
	for _, name := range blobs {
		info, err := os.Stat(name)
		if err != nil {
			b.Fatal(err)
		}
		total += info.Size()
	}
	return total
}

// measurePeakMemory runs cmd and returns its peak resident memory in bytes, by polling /proc. It does not use
// the rusage of the finished command, because that also counts memory inherited from the test process.
func measurePeakMemory(b *testing.B, cmd *exec.Cmd) int64 {
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	var kibibytes int64
	for running := true; running; time.Sleep(20 * time.Millisecond) { // sample peak memory until the process exits
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		var rest string
		if _, rest, running = strings.Cut(string(status), "VmHWM:"); running {
			fmt.Sscan(rest, &kibibytes)
		}
	}
	if err := cmd.Wait(); err != nil {
		b.Fatalf("%v\n%s", err, &out)
	}
	return kibibytes << 10
}
