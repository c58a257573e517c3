package lab

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
)

// Command returns a command that runs on the machine as root, in /root. Cancelling ctx kills it and its
// children.
func (m *Machine) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	pid := m.initPID()
	words := append([]string{
		"--target=" + strconv.Itoa(pid), "--mount", "--uts", "--ipc", "--net", "--pid", "--wdns=/root", "--", program,
	}, args...)
	cmd := exec.CommandContext(ctx, "nsenter", words...)
	if pid == 0 {
		cmd.Err = m.notRunningError()
	}
	cmd.Env = m.environment()
	// On cancellation, kill the whole process group. Killing only nsenter would leave the program, its child,
	// running.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// machineEnvironment returns root's environment on a machine, including the operator's MESH_CONTEXT.
func machineEnvironment() []string {
	path := "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	if compiler, err := exec.LookPath("go"); err == nil {
		path += ":" + filepath.Dir(compiler) // Go is usually installed outside the standard directories
	}
	env := []string{"PATH=" + path, "HOME=/root", "USER=root", "LANG=C.UTF-8", "MESH_CONTEXT=" + operator}
	for _, name := range []string{"TERM", "NO_COLOR"} {
		if value, set := os.LookupEnv(name); set {
			env = append(env, name+"="+value)
		}
	}
	return env
}
