package services

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
)

// Program describes how to run a service, with paths resolved for this machine.
type Program struct {
	Exec      string   `json:"exec"`
	Args      []string `json:"args,omitempty"`
	Env       []string `json:"env,omitempty"`
	User      string   `json:"user,omitempty"`
	Directory string   `json:"directory,omitempty"`
	Restart   string   `json:"restart,omitempty"`
	// StopSignal is the signal that stops the process. The default is SIGTERM.
	StopSignal string `json:"stopSignal,omitempty"`
	// StopTimeout is the number of seconds between StopSignal and SIGKILL. The default is 10.
	StopTimeout int `json:"stopTimeout,omitempty"`
}

// process is a running service. It is either a child of this host process or was adopted from an earlier host
// process.
type process struct {
	ProcessID
	exit     chan int
	launcher *launcher // helper process that executes the program; nil if the service was started by an earlier run of mesh-host
}

// ProcessID identifies a process uniquely within one boot, even if its pid is reused.
type ProcessID struct {
	Pid   int    `json:"pid"`
	Start uint64 `json:"start"` // clock ticks after boot
}

// Identify returns the ProcessID of a running process.
func Identify(pid int) (ProcessID, error) {
	start, err := readStartTicks(pid)
	return ProcessID{Pid: pid, Start: start}, err
}

// Alive reports whether the process is still running.
func (id ProcessID) Alive() bool {
	now, err := readStartTicks(id.Pid)
	return err == nil && now == id.Start
}

// unknownExitCode is reported for a service that an earlier host process started, because only a process's
// parent can read its exit status.
const unknownExitCode = -1

// startPausedProcess starts a process that pauses before executing p, so that the caller can save the pid
// first. The process has its own Unix session, so it survives if mesh-host exits.
//
// labelEnv is an extra environment variable for the process. Output is appended to the file at logPath.
func startPausedProcess(p Program, labelEnv, logPath string) (*process, error) {
	if err := p.checkExecutable(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(logPath), 0o700); err != nil {
		return nil, err
	}
	out, err := os.OpenFile(logPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	options := launchOptions{Directory: p.Directory}
	if p.User != "" {
		if options.Credential, err = lookupUserAndGroups(p.User); err != nil {
			return nil, err
		}
	}
	cmd := exec.Command(p.Exec, p.Args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(slices.Clone(p.Env), labelEnv), out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	paused, err := startLauncher(cmd, options)
	if err != nil {
		return nil, err
	}
	proc := &process{exit: make(chan int, 1), launcher: paused}
	proc.ProcessID, _ = Identify(cmd.Process.Pid)
	go func() {
		_ = cmd.Wait()
		proc.exit <- exitCode(cmd.ProcessState)
	}()
	return proc, nil
}

// checkExecutable returns an error unless p.Exec is the absolute path of an executable file.
func (p Program) checkExecutable() error {
	if p.Exec == "" {
		return errors.New("the path of the service's executable is not known yet")
	}
	if !filepath.IsAbs(p.Exec) {
		return fmt.Errorf("service program %q must be an absolute path", p.Exec)
	}
	if info, err := os.Stat(p.Exec); err != nil {
		return fmt.Errorf("the program does not exist: %w", err)
	} else if info.IsDir() || info.Mode()&0o111 == 0 {
		return fmt.Errorf("%s is not an executable file", p.Exec)
	}
	return nil
}

func exitCode(state *os.ProcessState) int {
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return state.ExitCode()
}

func lookupUserAndGroups(name string) (*syscall.Credential, error) {
	owner, err := files.ParseOwner(name)
	if err != nil {
		return nil, err
	}
	cred := &syscall.Credential{Uid: uint32(owner.UID), Gid: uint32(owner.GID)} //nolint:gosec // the ids come from the user database and fit in 32 bits
	if found, err := user.LookupId(strconv.Itoa(owner.UID)); err == nil {
		groups, _ := found.GroupIds()
		for _, g := range groups {
			if id, err := strconv.ParseUint(g, 10, 32); err == nil {
				cred.Groups = append(cred.Groups, uint32(id))
			}
		}
	}
	return cred, nil
}

// adoptProcess starts watching a running process that is not a child of mesh-host. It fails if the process
// has exited, even if another process has reused its PID.
func adoptProcess(ctx context.Context, id ProcessID) (*process, error) {
	fd, err := unix.PidfdOpen(id.Pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		return nil, err
	}
	// Check the start time only after opening the pidfd, so that the pidfd cannot refer to another process
	// that reused the pid.
	if !id.Alive() {
		unix.Close(fd)
		return nil, errors.New("process has exited")
	}
	proc := &process{ProcessID: id, exit: make(chan int, 1)}
	file := os.NewFile(uintptr(fd), "pidfd") //nolint:gosec // file descriptors are small integers
	stop := context.AfterFunc(ctx, func() { _ = file.SetReadDeadline(time.Unix(1, 0)) })
	go func() {
		defer stop()
		defer file.Close()
		if raw, err := file.SyscallConn(); err == nil {
			err = raw.Read(func(fd uintptr) bool {
				polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}} //nolint:gosec // file descriptors are small integers
				n, err := unix.Poll(polled, 0)
				return err == nil && n > 0
			})
			if err == nil {
				proc.exit <- unknownExitCode
			}
		}
	}()
	return proc, nil
}

// readStartTicks returns a process's start time in clock ticks since boot. It returns an error for a zombie.
func readStartTicks(pid int) (uint64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// Parse from the last ")", because the command name before it may contain spaces and parentheses.
	_, rest, _ := strings.Cut(string(data[max(0, strings.LastIndexByte(string(data), ')')):]), " ")
	fields := strings.Fields(rest)
	if len(fields) < 20 {
		return 0, fmt.Errorf("parse /proc/%d/stat: too few fields", pid)
	}
	if fields[0] == "Z" || fields[0] == "X" {
		return 0, fmt.Errorf("process %d has exited", pid)
	}
	return strconv.ParseUint(fields[19], 10, 64)
}

// signalGroup signals the process group. It does nothing if the process has exited, since its pid may have
// been reused.
func (p *process) signalGroup(s syscall.Signal) {
	if p.Alive() {
		_ = syscall.Kill(-p.Pid, s)
	}
}

// bootID returns the kernel's unique id for the current boot.
func bootID() string {
	data, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(data))
}
