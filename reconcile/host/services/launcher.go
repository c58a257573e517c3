package services

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"github.com/mesh-control/mesh/internal/files"
)

// launcherName is the argv[0] that makes a binary act as a service launcher. This works for any binary that
// imports this package. The launcher waits until the host has saved the launcher's PID, then executes the
// service's program.
const launcherName = "mesh-held"

// File descriptors inherited by the launcher, the child process that later executes a service's program.
const (
	gateFD  = 3 // the launcher waits on this pipe for launchOptions from the host, and exits if the pipe closes without them
	errorFD = 4 // carries the error back to the host if exec fails
)

// launchOptions are the user and working directory of a service.
type launchOptions struct {
	Credential *syscall.Credential // nil means the host's user
	Directory  string
}

func init() {
	if len(os.Args) > 1 && os.Args[0] == launcherName {
		runLauncher(os.Args[1], os.Args[1:])
	}
}

// runLauncher waits until the host has saved this process's pid, then executes the service's program. If the
// host dies first, the launcher exits without running the program.
func runLauncher(program string, args []string) {
	gate, errorPipe := os.NewFile(gateFD, "gate"), os.NewFile(errorFD, "error")
	var options launchOptions
	if err := json.NewDecoder(gate).Decode(&options); err != nil {
		os.Exit(1)
	}
	syscall.CloseOnExec(gateFD)
	syscall.CloseOnExec(errorFD)
	err := options.setUserAndDirectory()
	if err == nil {
		err = files.RetryWhileTextBusy(func() error {
			//nolint:gosec // the program and its arguments come from the host
			return &os.PathError{Op: "exec", Path: program, Err: syscall.Exec(program, args, os.Environ())}
		})
	}
	_, _ = errorPipe.WriteString(err.Error())
	os.Exit(1)
}

// setUserAndDirectory switches the launcher process to the service's user and working directory. The switch
// happens after the launcher has started, because the service's user may lack permission to execute the
// launcher's binary, mesh-host.
func (o launchOptions) setUserAndDirectory() error {
	if c := o.Credential; c != nil {
		groups := make([]int, 0, len(c.Groups))
		for _, group := range c.Groups {
			groups = append(groups, int(group))
		}
		if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(int(c.Gid)), syscall.Setuid(int(c.Uid))); err != nil {
			return fmt.Errorf("switch the service process to uid %d and gid %d: %w", c.Uid, c.Gid, err)
		}
	}
	if o.Directory == "" {
		return nil
	}
	return os.Chdir(o.Directory)
}

// launcher is the host's handle on a process that is waiting to execute a service's program.
type launcher struct {
	options         launchOptions
	gate, errorPipe *os.File
}

// startLauncher starts a helper process that blocks on a pipe until the host tells it to execute command. The
// user and working directory come from options, not from command.
func startLauncher(command *exec.Cmd, options launchOptions) (*launcher, error) {
	gateReader, gate, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer gateReader.Close()
	errorPipe, errorWriter, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, gate.Close())
	}
	defer errorWriter.Close()
	command.Args = append([]string{launcherName}, command.Args...)
	command.Path, command.ExtraFiles = "/proc/self/exe", []*os.File{gateReader, errorWriter}
	l := &launcher{options: options, gate: gate, errorPipe: errorPipe}
	if err := command.Start(); err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

func (l *launcher) close() {
	_ = l.gate.Close()
	_ = l.errorPipe.Close()
}

// execProgram tells the waiting launcher process to exec the service's program. It returns an error if the
// exec fails.
func (l *launcher) execProgram() error {
	defer l.close()
	if err := json.NewEncoder(l.gate).Encode(l.options); err != nil {
		return fmt.Errorf("launcher exited before executing the program: %w", err)
	}
	message, err := io.ReadAll(l.errorPipe)
	if err == nil && len(message) > 0 {
		err = errors.New(string(message))
	}
	return err
}
