package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// busyboxRepo commits a module whose Dockerfile adds this machine's busybox binary and then runs the
// instructions in steps.
func busyboxRepo(t testing.TB, steps string) *testenv.Repo {
	t.Helper()
	busybox, err := os.ReadFile("/bin/busybox")
	if err != nil {
		t.Fatalf("%v; install it with: apt install busybox-static", err)
	}
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "m", "artifacts": {"i": {"kind": "image", "dockerfile": "Dockerfile"}}}`)
	repo.Write("Dockerfile", "FROM scratch\nCOPY --chmod=755 busybox /\nSHELL [\"/busybox\", \"sh\", \"-c\"]\n"+steps)
	repo.Write("busybox", string(busybox))
	repo.Commit("add an image")
	return repo
}

func TestLongKilledBuilderLeavesNoStepRunning(t *testing.T) {
	t.Parallel()
	seconds := "600." + strconv.Itoa(os.Getpid()) // a unique sleep duration, by which the test finds the process
	repo := busyboxRepo(t, "RUN exec /busybox sleep "+seconds)
	p := startBuilder(t, "run", "022", nil, "build", repo.URL(), "--work", t.TempDir(), "--buildkit", testenv.BuildKit(t))
	eventually(t, p, "the step to start", func() bool { return isSleepRunning(t, seconds) })
	p.kill()
	eventually(t, p, "the step to end", func() bool { return !isSleepRunning(t, seconds) })
}

func TestNetworkFlags(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{"on": "network on", "off": "network off", "": "network off"} {
		o := &options{work: t.TempDir(), toolchain: "container", buildKit: "unix:///unused.sock", network: value}
		b, err := o.newBuilder(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := b.AboutImages(); !strings.HasSuffix(got, want) {
			t.Errorf("--network=%s: readiness = %q, want %q", value, got, want)
		}
	}
	for _, flag := range []string{"--network", "--http-proxy"} {
		var out bytes.Buffer
		code := run(t.Context(), []string{"build", t.TempDir(), "--work", t.TempDir(), flag, "maybe"}, &out, &out, nil)
		if code != exitUsage || !strings.Contains(out.String(), flag) {
			t.Errorf("%s maybe: exit code %d and %q, want a usage error", flag, code, &out)
		}
	}
}

// isSleepRunning reports whether a sleep process with the given argument exists.
func isSleepRunning(t *testing.T, seconds string) bool {
	t.Helper()
	found, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range found {
		if line, err := os.ReadFile(name); err == nil && strings.HasSuffix(string(line), "sleep\x00"+seconds+"\x00") {
			return true
		}
	}
	return false
}
