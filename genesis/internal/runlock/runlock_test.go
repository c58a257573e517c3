package runlock

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// The installer treats any process that has its marker file open as left over from an earlier run. In another
// mount namespace, the marker's path can refer to a different file. A process that has that other file open
// must not be reported.
func TestProcessesWithOpenFileIgnoresOtherMountNamespaces(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	mark := filepath.Join(dir, "mark")
	if err := os.WriteFile(mark, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(script string, namespaces uintptr) int {
		command := exec.Command("sh", "-c", script+`; exec 3>"$0"; echo; exec sleep 60`, mark)
		command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: namespaces, Pdeathsig: syscall.SIGKILL}
		out, err := command.StdoutPipe()
		if err == nil {
			err = command.Start()
		}
		if err != nil {
			t.Skip("cannot create a mount namespace:", err)
		}
		t.Cleanup(func() {
			_ = command.Process.Kill()
			_ = command.Wait()
		})
		if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
			t.Skip("cannot mount a tmpfs:", err)
		}
		return command.Process.Pid
	}
	want := start("true", 0)
	start("set -e; mount --make-rprivate /; mount -t tmpfs none "+dir, syscall.CLONE_NEWNS)
	if found := processesWithOpenFile(mark); !slices.Equal(found, []int{want}) {
		t.Errorf("PIDs = %v, want [%d]", found, want)
	}
}
