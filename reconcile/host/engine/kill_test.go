package engine

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// descendants returns all processes below pid, and how many of them run sleep.
func descendants(pid int) (all []int, sleeping int) {
	lists, _ := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/task/*/children")
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		for field := range strings.FieldsSeq(string(text)) {
			child, _ := strconv.Atoi(field)
			below, count := descendants(child)
			if line, _ := os.ReadFile("/proc/" + field + "/cmdline"); strings.HasPrefix(string(line), "/bin/sleep\x00") {
				count++
			}
			all, sleeping = slices.Concat(all, below, []int{child}), sleeping+count
		}
	}
	return all, sleeping
}

// The test acts as the container's PID 1: as a subreaper, it receives the orphans.
func TestKillTreeLeavesNoOrphanAndRunsNoFurtherCommand(t *testing.T) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) })
	for _, shell := range []string{"sh", "bash"} {
		for name, c := range map[string]struct {
			script            string
			sleeps, survivors int
		}{
			"sequence":      {script: "/bin/sleep 60; : >next", sleeps: 1},
			"pipeline":      {script: "/bin/sleep 60 | { /bin/sleep 60; : >next; } | { read x; : >next; }; : >next", sleeps: 2},
			"long pipeline": {script: "/bin/sleep 60" + strings.Repeat(" | { read x; : >next; }", 30), sleeps: 1}, // is killed while it forks
			"substitution":  {script: "x=$(/bin/sleep 60; : >next); : >next", sleeps: 1},
			"background":    {script: "/bin/sleep 60 & /bin/sleep 60; : >next", sleeps: 2},
			"other group":   {script: "timeout 60 /bin/sleep 60; : >next", sleeps: 1},
			"detached":      {script: "setsid /bin/sleep 60 & /bin/sleep 60; : >next", sleeps: 2, survivors: 1},
		} {
			t.Run(shell+"/"+name, func(t *testing.T) {
				// The inner shell is the exec. Like an engine's, its parent is not the tracer.
				parent := exec.Command("sh", "-c", `setsid "$0" -c "$1"; exit 0`, shell, c.script)
				parent.Dir = t.TempDir()
				if err := parent.Start(); err != nil {
					t.Fatal(err)
				}
				var processes []int
				testenv.Eventually(t, testenv.Timeout, "the script has started its commands", func() bool {
					all, sleeping := descendants(parent.Process.Pid)
					processes = all
					return sleeping == c.sleeps
				})
				if !killTree(t.Context(), processes[len(processes)-1]) {
					t.Error("killTree = false, want true")
				}
				if err := parent.Wait(); err != nil {
					t.Error(err)
				}
				survivors := 0
				for _, pid := range processes {
					if isAlive(pid) {
						survivors++
						_ = syscall.Kill(pid, syscall.SIGKILL)
						_, _ = syscall.Wait4(pid, nil, 0, nil)
					} else if orphan, _ := syscall.Wait4(pid, nil, syscall.WNOHANG, nil); orphan == pid {
						t.Errorf("killed process %d was left to the subreaper", pid)
					}
				}
				if survivors != c.survivors {
					t.Errorf("surviving processes = %d, want %d", survivors, c.survivors)
				}
				if _, err := os.Stat(filepath.Join(parent.Dir, "next")); err == nil {
					t.Error("the script ran its next command")
				}
			})
		}
	}
}
