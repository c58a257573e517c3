package services

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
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
		// Start returns during the exec, while /proc still shows an empty environment.
		testenv.Eventually(t, testenv.Timeout, id+" shows its label", func() bool {
			environment, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", command.Process.Pid))
			return string(environment) == command.Env[0]+"\x00"
		})
	}
	start("web/ours", 0)
	start("web/theirs", syscall.CLONE_NEWPID)
	found := findRunningServices(state)
	if _, ours := found["web/ours"]; !ours || len(found) != 1 {
		t.Errorf("found %v, want only web/ours", found)
	}
}
