package services

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// mesh-lab runs simulated machines in child PID namespaces, so their service processes are visible on the
// real machine. The real machine's host must not adopt them, even if they are labelled with its own state
// directory path.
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
	found := findRunningServices(state)
	if _, ours := found["web/ours"]; !ours || len(found) != 1 {
		t.Errorf("found %v, want only web/ours", found)
	}
}
