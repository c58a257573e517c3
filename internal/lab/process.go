package lab

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Kill kills all of the machine's processes. Its files are preserved.
func (m *Machine) Kill() error {
	pid := m.initPID()
	if pid == 0 {
		return nil
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return fmt.Errorf("kill machine %s: %w", m.Name, err)
	}
	for end := time.Now().Add(30 * time.Second); m.initPID() != 0; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("kill machine %s: still running after 30s", m.Name)
		}
	}
	return nil
}

// initPID returns the PID of the machine's init process as seen from outside the machine, or 0 if the machine
// is not running.
func (m *Machine) initPID() int {
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range names {
		line, err := os.ReadFile(name)
		if err != nil || !bytes.Contains(line, []byte("\x00"+m.initScriptPath()+"\x00")) {
			continue
		}
		// Skip init's forked children, which have the same command line until they exec.
		if !isNamespaceInit(filepath.Join(filepath.Dir(name), "status")) {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
		return pid
	}
	return 0
}

func (m *Machine) notRunningError() error {
	return fmt.Errorf("machine %s is not running; start it with `mesh-lab start %s`", m.Name, m.Name)
}

// isNamespaceInit reports whether the process with the given /proc status file is PID 1 in its namespace.
func isNamespaceInit(status string) bool {
	text, _ := os.ReadFile(status)
	_, ids, _ := strings.Cut(string(text), "\nNSpid:")
	ids, _, _ = strings.Cut(ids, "\n")
	return strings.HasSuffix(ids, "\t1")
}

// Path converts a path inside the running simulated machine to one that this process can open, under
// /proc/PID/root. Beware that absolute symlinks resolve against this process's root, not the simulated
// machine's.
func (m *Machine) Path(name string) string {
	return filepath.Join("/proc", strconv.Itoa(m.initPID()), "root", name)
}
