package services

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// The services of machines that mesh-lab simulates are also visible on the real machine, and may be labelled
// with the same state directory path. The real machine's host must not mistake them for its own services.
func TestFindLabelledProcessesSkipsOtherPIDNamespaces(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	start := func(id string, namespaces uintptr) {
		command := exec.Command("sleep", "60")
		command.Env = []string{formatServiceLabel(id, "spec", state)}
		command.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: namespaces, Pdeathsig: syscall.SIGKILL}
		if os.Getuid() != 0 && namespaces != 0 {
			command.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		}
		if err := command.Start(); err != nil {
			t.Skip("pid namespaces are unavailable:", err)
		}
		t.Cleanup(func() {
			_ = command.Process.Kill()
			_ = command.Wait()
		})
	}
	start("web/ours", 0)
	start("web/theirs", syscall.CLONE_NEWPID)
	found := findLabelledProcesses(state)
	if _, ours := found["web/ours"]; !ours || len(found) != 1 {
		t.Errorf("found %v, want only web/ours", found)
	}
}
