package main

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/build/buildkitd"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestLongIdleDaemonStopsAndStartsWithItsCache(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{Dir: dir, Args: []string{"--idle-timeout", "300ms"}})
	const step = "RUN sleep 0.5" // outlasts the timeout
	wantBuildSuccess(t, d, step)
	testenv.Eventually(t, testenv.Timeout, "buildkitd has stopped", func() bool {
		conn, err := net.Dial("unix", filepath.Join(strings.TrimPrefix(d.Address, "unix://"), "../../daemon.sock"))
		if err == nil {
			_ = conn.Close()
		}
		return err != nil
	}, d.Log)
	must(t, buildkitd.Check(t.Context(), dir))
	if out, err := buildCommand(t, d, step+"\nRUN true").CombinedOutput(); err != nil || !strings.Contains(string(out), "CACHED") {
		t.Errorf("error = %v, want a build from the cache:\n%s\ndaemon:\n%s", err, out, d.Log())
	}
}
