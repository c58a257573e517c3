package main

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// buildCommand returns a command that builds the given Dockerfile instructions on top of an image that
// contains only busybox.
func buildCommand(t *testing.T, d *testenv.BuildKitDaemon, instructions string) *exec.Cmd {
	t.Helper()
	dir := t.TempDir()
	must(t, copyProgram("/bin/busybox", filepath.Join(dir, "busybox")))
	const base = "FROM scratch\nCOPY busybox /bin/\nRUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]\n"
	must(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(base+instructions), 0o644))
	return exec.CommandContext(t.Context(), testenv.Buildctl(t), "--addr", d.Address, "build", "--progress", "plain",
		"--frontend", "dockerfile.v0", "--local", "context="+dir, "--local", "dockerfile="+dir)
}

func wantBuildSuccess(t *testing.T, d *testenv.BuildKitDaemon, instructions string) {
	t.Helper()
	if out, err := buildCommand(t, d, instructions).CombinedOutput(); err != nil {
		t.Errorf("build failed: %v\n%s\ndaemon:\n%s", err, out, d.Log())
	}
}

func wantBuildFailure(t *testing.T, d *testenv.BuildKitDaemon, instructions, message string) {
	t.Helper()
	if out, err := buildCommand(t, d, instructions).CombinedOutput(); err == nil || !strings.Contains(string(out), message) {
		t.Errorf("build error = %v, want a failure with %q\n%s", err, message, out)
	}
}

func TestProcessLimitAppliesToSteps(t *testing.T) {
	t.Parallel()
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{Args: []string{"--processes", "40"}})
	wantBuildFailure(t, d, "RUN for i in $(seq 60); do sleep 600 & done", "can't fork")
	wantBuildSuccess(t, d, "RUN for i in $(seq 10); do sleep 600 & done")
	wantBuildSuccess(t, d, "RUN grep -x 1000 /proc/self/oom_score_adj")
}

func TestAutomaticCacheSizeFollowsTheDisk(t *testing.T) {
	for disk, want := range map[int64]int64{0: 10 << 30, 10 << 30: 1 << 30, 14 << 30: 2 << 30, 20e9: 4 << 30, 50 << 30: 5 << 30, 500 << 30: 10 << 30} {
		if got, err := parseCacheSize("auto", disk); got != want {
			t.Errorf("cache size on a disk of %d bytes = %d, %v, want %d", disk, got, err, want)
		}
	}
}

func TestCacheIsCollectedAboveItsLimit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{Dir: dir, Args: []string{"--cache-size", "1GB"}})
	cached := func() bool {
		found, _ := filepath.Glob(dir + "/state/*/snapshots/snapshots/*/fs/large")
		return len(found) > 0
	}
	wantBuildSuccess(t, d, "RUN dd if=/dev/zero of=/large bs=1M count=16")
	d.Stop()
	if !cached() {
		t.Fatal("a layer below the limit is not cached")
	}
	testenv.StartBuildKit(t, testenv.BuildKitOptions{Dir: dir, Args: []string{"--cache-size", "8MB"}})
	testenv.Eventually(t, testenv.Timeout, "the layer is collected", func() bool { return !cached() })
}

func TestKilledDaemonLeavesNothingAndRestarts(t *testing.T) {
	t.Parallel()
	requests := make(chan struct{}, 1)
	server := testenv.ServeOutside(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests <- struct{}{} }))
	dir := t.TempDir()
	var stat syscall.Stat_t
	must(t, syscall.Stat(dir, &stat))
	cgroups := func() []string {
		name := fmt.Sprintf("mesh-buildkit-%x-%x", stat.Dev, stat.Ino)
		v1, _ := filepath.Glob("/sys/fs/cgroup/*/" + name)
		v2, _ := filepath.Glob("/sys/fs/cgroup/" + name)
		return append(v1, v2...)
	}
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{Dir: dir})
	build := buildCommand(t, d, "RUN wget -O- "+server+" && sleep 600")
	must(t, build.Start())
	testenv.Eventually(t, testenv.Timeout, "the step runs in its cgroup", func() bool { return len(requests) > 0 && len(cgroups()) > 0 }, d.Log)

	d.Kill()
	if build.Wait() == nil {
		t.Error("the interrupted build succeeded")
	}
	if left := cgroups(); len(left) > 0 { // a build step that is still running would keep its cgroup
		t.Errorf("cgroups = %v, want none", left)
	}
	if mounts, _ := os.ReadFile("/proc/self/mountinfo"); strings.Contains(string(mounts), dir) {
		t.Errorf("mounts below %s remain:\n%s", dir, mounts)
	}
	d.Start()
	wantBuildSuccess(t, d, "RUN true")
}

func TestInvalidSettingIsNamed(t *testing.T) {
	t.Parallel()
	for setting, value := range map[string]string{"cache-size": "lots", "network-allow": "10.0.0.0/33", "network-deny": "host:port"} {
		_, err := parseOptions([]string{"--dir=d", "--buildkitd=b", "--" + setting, value}).newDaemon()
		if err == nil || !strings.Contains(err.Error(), setting) || !strings.Contains(err.Error(), value) {
			t.Errorf("%s=%s: error = %v, want it to name both", setting, value, err)
		}
	}
}

func TestCheckFailsOnlyForTheManagedDaemon(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	check := func(args ...string) error {
		return exec.Command(testenv.Program(t, "."), append([]string{"check", "--dir", dir}, args...)...).Run()
	}
	if check() == nil {
		t.Error("check passed without a daemon")
	}
	must(t, check("--builder-uses", "unix://"+dir+"/other.sock"))
}
