package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestOnlyALeftoverPortProxyAsksToRestartDocker(t *testing.T) {
	t.Parallel()
	for program, want := range map[string]bool{"docker-proxy": true, "nginx": false} {
		got := describeListener(145, program)
		if !strings.HasPrefix(got, "process 145 ("+program+")") || strings.Contains(got, "restart Docker") != want {
			t.Errorf("describeListener(145, %q) = %q, want the process, and advice to restart Docker: %t", program, got, want)
		}
	}
}

func TestOnlyTheHostsNewlyStartedDaemonMayBeRestarted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		engine string
		uptime time.Duration
		want   bool
	}{
		"after a boot":   {engine: "docker.sock", uptime: time.Minute, want: true},
		"long after it":  {engine: "docker.sock", uptime: time.Hour},
		"another engine": {engine: "podman.sock"},
		"no engine":      {engine: "missing.sock"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, file := range []string{"docker.sock", "podman.sock", "docker.pid"} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte("135"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			pidFile := filepath.Join(dir, "docker.pid")
			if err := os.Chtimes(pidFile, time.Time{}, time.Now().Add(-c.uptime)); err != nil {
				t.Fatal(err)
			}
			pid, found := findNewDaemon("unix://"+filepath.Join(dir, c.engine), filepath.Join(dir, "docker.sock"), pidFile)
			if found != c.want || (found && pid != 135) {
				t.Errorf("findNewDaemon = %d, %t; want 135, %t", pid, found, c.want)
			}
		})
	}
}
