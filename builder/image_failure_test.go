package builder_test

import (
	"context"
	"crypto/rand"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// assertNextBuildWorks checks that a failure left nothing behind and that the builder still builds images.
func assertNextBuildWorks(t *testing.T, r *testRig) {
	t.Helper()
	if left := listBuildDirs(t, r); len(left) > 0 {
		t.Errorf("left in the working directory: %q", left)
	}
	r.mustBuild(newImageBuildJob(t, "", fromBusybox+"RUN head -c 2000000 /dev/zero > /next\n"))
}

// interruptRunStep builds an image whose RUN step hangs, calls stop once that step has started, and waits for
// its process to exit.
func interruptRunStep(ctx context.Context, t *testing.T, r *testRig, reason string, stop func()) {
	t.Helper()
	marker := rand.Text()
	job := newImageBuildJob(t, "", fromBusybox+"RUN trap '' TERM; echo running; sleep 600; echo "+marker)
	result := r.Build(ctx, job, func(p schema.Progress) {
		if strings.HasSuffix(p.Line, " running") {
			stop()
		}
	})
	if result.Error == nil || result.Error.Reason != reason {
		t.Fatalf("error = %+v, want %s\n%s", result.Error, reason, result.Log)
	}
	waitFor(t, "the step to end", func() bool { return !processExists(t, marker) })
}

func TestCancelEndsTheRunningStep(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	interruptRunStep(ctx, t, r, builder.ReasonCancelled, cancel)
	assertNextBuildWorks(t, r)
}

func TestLongKilledDaemonFailsOneBuild(t *testing.T) {
	t.Parallel()
	r, daemon := newImageRig(t), testenv.StartBuildKit(t, testenv.BuildKitOptions{})
	r.BuildKit = daemon.Address
	interruptRunStep(t.Context(), t, r, builder.ReasonBuildKit, daemon.Kill)
	daemon.Start()
	assertNextBuildWorks(t, r)
}

func TestLongDeadlineEndsANoisyStep(t *testing.T) {
	t.Parallel()
	r, marker := newImageRig(t), rand.Text()
	job := newImageBuildJob(t, "", fromBusybox+"RUN seq 1000000; sleep 600; echo "+marker)
	job.Deadline = time.Now().Add(5 * time.Second)
	if result := r.mustFail(job, schema.OutcomeFailed, builder.ReasonDeadline); len(result.Log) > 64<<10 {
		t.Errorf("the log has %d bytes, want at most 64 KiB", len(result.Log))
	}
	waitFor(t, "the step to end", func() bool { return !processExists(t, marker) })
	assertNextBuildWorks(t, r)
}

func TestFailedStepsHaveTheirOwnReasons(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	r.Limits.Memory, r.MaxArtifact = 64<<20, 4<<20
	for _, c := range []struct{ step, reason, message string }{
		{"RUN exit 3", builder.ReasonImage, "Dockerfile line 2: "},
		{"COPY missing /", builder.ReasonImage, "missing"},
		{"RUN dd if=/dev/zero of=/dev/null bs=256M count=1", builder.ReasonOutOfMemory, "64 MiB"},
		{"RUN head -c 8000000 /dev/zero > /large", builder.ReasonTooLarge, "size limit"},
	} {
		result := r.mustFail(newImageBuildJob(t, "", fromBusybox+c.step), schema.OutcomeFailed, c.reason)
		assertContains(t, c.step, result.Error.Message, c.message)
	}
	assertNextBuildWorks(t, r)
}

func TestLongFullDiskFailsOneBuild(t *testing.T) {
	t.Parallel()
	const fill = "dd if=/dev/zero bs=1M count=200 > "
	for name, c := range map[string]struct {
		step   string
		shared bool // the builder shares BuildKit's disk, so it can detect the low free space
	}{
		"layer":       {step: "RUN " + fill + "/fill"},
		"cache mount": {step: "RUN --mount=type=cache,target=/cache " + fill + "/cache/fill"},
		"shared disk": {step: "RUN --mount=type=cache,target=/cache head -c 70000000 /dev/zero > /cache/fill; sleep 600", shared: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, disk := newImageRig(t), t.TempDir()
			noError(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=96m"))
			t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
			r.BuildKit = testenv.StartBuildKit(t, testenv.BuildKitOptions{Dir: filepath.Join(disk, "buildkit")}).Address
			if c.shared {
				r.Work, r.MinFree = disk, 40<<20
			}
			r.mustFail(newImageBuildJob(t, "", fromBusybox+c.step), schema.OutcomeFailed, builder.ReasonDiskShort)
			assertNextBuildWorks(t, r)
		})
	}
}
