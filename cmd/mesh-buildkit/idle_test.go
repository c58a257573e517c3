package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/buildkitd"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestIdleDaemonStopsAndStartsWithItsCache(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{Dir: dir, Args: []string{"--idle-timeout", "300ms"}})
	const step = "RUN sleep 0.5" // outlasts the timeout
	wantBuildSuccess(t, d, step)
	testenv.Eventually(t, testenv.Timeout, "buildkitd has stopped", func() bool {
		_, err := os.Stat(filepath.Join(dir, "daemon.sock"))
		return errors.Is(err, fs.ErrNotExist)
	}, d.Log)
	must(t, buildkitd.Check(t.Context(), dir))
	if out, err := buildCommand(t, d, step+"\nRUN true").CombinedOutput(); err != nil || !strings.Contains(string(out), "CACHED") {
		t.Errorf("error = %v, want a build from the cache:\n%s\ndaemon:\n%s", err, out, d.Log())
	}
}
