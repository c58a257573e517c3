package toolchain

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/builder/lines"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
)

// process is one command of a locally installed toolchain. It runs in its own process group, and is killed
// when the context is cancelled or the builder dies. When the command exits, its remaining descendants are
// killed, even those in other process groups.
type process struct {
	program string
	args    []string
	dir     string
	env     []string
	network bool
}

// networkIsolation returns a SysProcAttr that cuts a child process off from the network, using a new network
// namespace. Non-root users also get a new user namespace. The result is nil if the machine does not allow
// these namespaces.
var networkIsolation = sync.OnceValue(func() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if os.Getuid() != 0 {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getuid(), HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getgid(), HostID: os.Getgid(), Size: 1}}
	}
	cmd := exec.Command("/bin/true")
	cmd.SysProcAttr = attr
	if cmd.Run() != nil {
		return nil
	}
	return attr
})

func (p process) run(ctx context.Context, log func(string)) error {
	cmd := exec.CommandContext(ctx, p.program, p.args[1:]...)
	mark := markName + "=" + rand.Text()
	cmd.Dir, cmd.Env = p.dir, append(slices.Clip(p.env), mark)
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	if attr := networkIsolation(); attr != nil && !p.network {
		*cmd.SysProcAttr = *attr
	}
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Pdeathsig = true, syscall.SIGKILL
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 2 * time.Second
	output := &stepOutput{log: log}
	lineWriter := &lines.Writer{Say: output.writeLine}
	cmd.Stdout, cmd.Stderr = lineWriter, lineWriter
	// Stay on this OS thread: Linux sends Pdeathsig when the thread that started the child exits.
	runtime.LockOSThread()
	err := cmd.Start()
	if err == nil {
		pressure.KillFirst(cmd.Process.Pid)
		err = cmd.Wait()
	}
	runtime.UnlockOSThread()
	// Kill any background processes that the command started.
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		killProcessesWithEnvMarker(mark)
	}
	lineWriter.Flush()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return &exitError{program: p.args[0], status: exitStatus(exit), summary: output.summary}
	}
	return err
}

// signalExitBase is added to a signal number to get the exit status of a killed process, as in shells and
// container engines.
const signalExitBase = 128

// exitStatus returns the process's exit code, or 128 plus the signal number if a signal killed it. Container
// engines use the same convention.
func exitStatus(exit *exec.ExitError) int64 {
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return signalExitBase + int64(status.Signal())
	}
	return int64(exit.ExitCode())
}

// markName is the environment variable that identifies the processes of one compile step. Children inherit
// it, so they can be found even if they change their process group or session.
const markName = "MESH_STEP"

// killProcessesWithEnvMarker kills every process whose environment contains the given NAME=value entry. It
// repeats to catch processes that were forked in the meantime.
func killProcessesWithEnvMarker(mark string) {
	for range 100 { // bounded, so that a fork bomb cannot block the builder
		found, _ := filepath.Glob("/proc/[0-9]*/environ")
		alive := false
		for _, name := range found {
			environment, err := os.ReadFile(name)
			if err != nil || !slices.ContainsFunc(bytes.Split(environment, []byte{0}), func(v []byte) bool { return string(v) == mark }) {
				continue
			}
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(name)))
			if err == nil && syscall.Kill(pid, syscall.SIGKILL) == nil {
				alive = true
			}
		}
		if !alive {
			return
		}
	}
}
