package host_test

import (
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host/services"
)

// If the executable path is empty or does not exist, restarting a service must fail and leave the current
// process running.
func TestStartWithMissingExecutableKeepsServiceRunning(t *testing.T) {
	t.Parallel()
	s, err := services.Open(services.Config{State: t.TempDir(), Log: testLog(t), Changed: func() {}})
	check(t, err)
	defer s.Close()
	check(t, s.Start("m/s", "1", "", services.Program{Exec: "/bin/sleep", Args: []string{"1000"}}, nil))
	defer func() { check(t, s.Remove("m/s")) }()
	before := s.Status()["m/s"]
	for _, program := range []string{"", filepath.Join(t.TempDir(), "gone")} {
		if err := s.Start("m/s", "1", "", services.Program{Exec: program}, nil); err == nil {
			t.Errorf("Start(%q) succeeded, want an error", program)
		}
	}
	if after := s.Status()["m/s"]; !after.Running || after.Pid != before.Pid {
		t.Errorf("the service was stopped or restarted: before %+v, after %+v", before, after)
	}
}
