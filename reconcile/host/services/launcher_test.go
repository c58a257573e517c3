package services_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host/services"
)

func newSupervisor(t *testing.T) (s *services.Supervisor, state string) {
	t.Helper()
	state = t.TempDir()
	s, err := services.Open(services.Config{State: state, Log: slog.New(slog.NewTextHandler(t.Output(), nil)), Changed: func() {}})
	check(t, err)
	t.Cleanup(s.Close)
	return s, state
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// findServiceProcess returns the /proc directory of a process whose environment contains the state directory,
// or "".
func findServiceProcess(state string) string {
	names, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, name := range names {
		if text, err := os.ReadFile(name); err == nil && strings.Contains(string(text), state) {
			return filepath.Dir(name)
		}
	}
	return ""
}

// Services are launched through the mesh-host binary. A service must start even if it runs as a user who has
// no permission to execute that binary.
func TestServiceRunsAsUserWithCleanEnvironment(t *testing.T) {
	testenv.RequirePrivileges(t) // root in a container may not read another user's environment
	self, err := os.Executable()
	check(t, err)
	check(t, os.Chmod(self, 0o700))
	t.Cleanup(func() { _ = os.Chmod(self, 0o755) })
	s, state := newSupervisor(t)
	check(t, s.Start("m/s", "spec", "", services.Program{
		Exec: "/bin/sleep", Args: []string{"600"}, User: "nobody", Directory: "/usr", Env: []string{"ONLY=this"},
	}, nil))
	t.Cleanup(func() { check(t, s.Remove("m/s")) })
	proc := fmt.Sprintf("/proc/%d/", s.Status()["m/s"].Pid)
	status, err := os.ReadFile(proc + "status")
	check(t, err)
	if !strings.Contains(string(status), "Uid:\t65534\t65534\t65534\t65534\n") || !strings.Contains(string(status), "Gid:\t65534\t65534\t65534\t65534\n") {
		t.Errorf("want uid and gid 65534, got:\n%s", status)
	}
	for file, want := range map[string]string{"cmdline": "/bin/sleep\x00600\x00", "environ": "ONLY=this\x00MESH_SERVICE=m/s spec " + state + "\x00"} {
		// A service is reported as started while its exec is still in progress, so /proc may briefly show the
		// old command line and environment. Poll until it shows the new ones.
		var got []byte
		for deadline := time.Now().Add(30 * time.Second); string(got) != want; time.Sleep(time.Millisecond) {
			got, err = os.ReadFile(proc + file)
			if check(t, err); time.Now().After(deadline) {
				t.Fatalf("%s = %q, want %q", file, got, want)
			}
		}
	}
	if got, err := os.Readlink(proc + "cwd"); err != nil || got != "/usr" {
		t.Errorf("working directory = %q, %v; want /usr", got, err)
	}
	// The launcher's pipes must be closed. The program may reuse their descriptors for its libraries.
	for _, file := range []string{"fd/3", "fd/4"} {
		if to, err := os.Readlink(proc + file); err == nil && strings.HasPrefix(to, "pipe:") {
			t.Errorf("the service inherited %s: %s", file, to)
		}
	}
}

func TestFailedStartReturnsCauseAndLeavesNoProcess(t *testing.T) {
	t.Parallel()
	s, state := newSupervisor(t)
	dir := t.TempDir()
	invalid := filepath.Join(dir, "nothing")
	check(t, os.WriteFile(invalid, []byte("\x7fELF and no more"), 0o755))
	for want, program := range map[string]services.Program{
		"exec " + invalid + ": exec format error":           {Exec: invalid},
		"chdir " + dir + "/away: no such file or directory": {Exec: "/bin/sleep", Args: []string{"600"}, Directory: dir + "/away"},
	} {
		if err := s.Start("m/s", "spec", "", program, nil); err == nil || err.Error() != want {
			t.Errorf("Start = %v, want %s", err, want)
		}
		if status := s.Status()["m/s"]; status.Running || status.Pid != 0 || status.Err == nil {
			t.Errorf("status = %+v, want not running, with an error", status)
		}
		if left := findServiceProcess(state); left != "" {
			t.Errorf("leftover process: %s", left)
		}
	}
}
