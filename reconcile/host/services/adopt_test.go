package services

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// A host must not adopt a service process from another PID namespace, even if the process is labelled with
// the host's state directory. This matters for mesh-lab: its simulated machines run in child PID namespaces,
// so the real machine can see their processes.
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
