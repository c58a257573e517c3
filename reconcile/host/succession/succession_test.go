package succession

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/services"
)

// writeFakeBinary writes a shell script that stands in for mesh-host, and returns its path.
func writeFakeBinary(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "mesh-host")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func prepareUpgrade(t *testing.T, state, digest string) {
	t.Helper()
	r := Read(state)
	if err := r.Prepare(t.Context(), Trial{Path: writeFakeBinary(t, "echo 1"), Digest: digest, Generation: 7}); err != nil {
		t.Fatal(err)
	}
}

func mustChooseBinary(t *testing.T, state string) Program {
	t.Helper()
	r := Read(state)
	program, err := r.chooseHostBinary("/installed")
	if err != nil {
		t.Fatal(err)
	}
	return program
}

func TestReportMakesTrialBinaryCurrent(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	for _, digest := range []string{"sha256:1", "sha256:2", "sha256:3"} {
		before := Read(state).Current
		prepareUpgrade(t, state, digest)
		next := mustChooseBinary(t, state)
		if next.Digest != digest {
			t.Fatalf("chosen binary = %+v, want digest %s", next, digest)
		}
		for _, reporter := range []Program{before, next} { // the old binary may also report while it shuts down
			r := Read(state)
			if err := r.Report(reporter); err != nil {
				t.Fatal(err)
			}
		}
		if r := Read(state); r.Current != next || r.Trial != nil || mustChooseBinary(t, state) != next {
			t.Errorf("record = %+v, want current binary %+v and no trial", r, next)
		}
	}
	if binaries, err := os.ReadDir(filepath.Join(state, programsDir)); err != nil || len(binaries) != 2 {
		t.Errorf("stored binaries = %v, %v; want the current and the previous one", binaries, err)
	}
}

func TestCrashedTrialIsNotRetried(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	prepareUpgrade(t, state, "sha256:1")
	if mustChooseBinary(t, state).Digest != "sha256:1" {
		t.Fatal("the binary on trial was not chosen")
	}
	r := Read(state)
	r.Trial.Process = services.ProcessID{Pid: 1 << 22, Start: 1} // no such process
	if err := r.save(); err != nil {
		t.Fatal(err)
	}
	if next := mustChooseBinary(t, state); next != (Program{}) {
		t.Errorf("chosen binary = %+v, want the installed one", next)
	}
	if r := Read(state); r.Failed == nil || r.Failed.Digest != "sha256:1" || r.Failed.Generation != 7 {
		t.Errorf("record = %+v, want a failed trial of sha256:1 in generation 7", r)
	}
}

func TestCrashLoopFallsBackToInstalledBinary(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	r := Read(state)
	r.Current = Program{Path: writeFakeBinary(t, "exit 1"), Digest: "sha256:1"}
	if err := r.save(); err != nil {
		t.Fatal(err)
	}
	for range maxStarts {
		if next := mustChooseBinary(t, state); next.Digest != "sha256:1" {
			t.Fatalf("chosen binary = %+v, want sha256:1", next)
		}
	}
	r = Read(state)
	if next, err := r.chooseHostBinary("/installed"); err == nil || next != (Program{}) {
		t.Errorf("chooseHostBinary = %+v, %v; want the installed binary and an error", next, err)
	}
}

func TestPrepareRejectsBinaryThatCannotRun(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	r := Read(state)
	err := r.Prepare(t.Context(), Trial{Path: writeFakeBinary(t, "echo wrong architecture; exit 3"), Digest: "sha256:1"})
	if err == nil || !strings.Contains(err.Error(), "wrong architecture") {
		t.Errorf("Prepare = %v, want an error with the binary's output", err)
	}
	if r := Read(state); r.Trial != nil {
		t.Errorf("trial = %+v, want none", r.Trial)
	}
}

func TestGuardKillsTrialAfterTimeout(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	prepareUpgrade(t, state, "sha256:1")
	hangs, started := exec.Command("sleep", "600"), 0
	watch := Watch{State: state, Within: time.Second, Log: slog.New(slog.DiscardHandler)}
	ended := make(chan error, 1)
	rolledBack := false
	watch.Runs = func() bool { return rolledBack }
	watch.Start = func() error {
		if started++; started > 1 {
			rolledBack = true // the second start runs the previous binary
			return nil
		}
		if err := hangs.Start(); err != nil {
			return err
		}
		go func() { ended <- hangs.Wait() }()
		r := Read(state)
		var err error
		if r.Trial.Process, err = services.Identify(hangs.Process.Pid); err != nil {
			return err
		}
		return r.save()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := watch.Guard(ctx); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err == nil {
		t.Error("the trial's process was not killed")
	}
	if r := Read(state); started != 2 || r.Failed == nil || !strings.Contains(r.Failed.Cause, "did not send a report within 1s") {
		t.Errorf("starts = %d, record = %+v; want 2 starts and a timed-out trial", started, r)
	}
}
