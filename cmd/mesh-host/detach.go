package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/host"
)

// startDetached starts the host in the background and waits until it responds. A host that is already running
// is left alone.
func (o *options) startDetached(cmd *cobra.Command) error {
	if _, err := o.loadConfig(); err != nil {
		return err
	}
	if o.shouldUseSystemd() {
		return o.startWithSystemd(cmd)
	}
	return o.spawnBackgroundHost(cmd)
}

// spawnBackgroundHost starts `mesh-host run` as a detached process and waits until it responds. The process
// logs to a file in the state directory.
func (o *options) spawnBackgroundHost(cmd *cobra.Command) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	layout := o.layout()
	if err := os.MkdirAll(layout.State, 0o700); err != nil {
		return err
	}
	log, err := openLog(layout)
	if err != nil {
		return err
	}
	defer log.Close()
	if err := markFilesCloseOnExec(); err != nil {
		return err
	}
	child := o.newDetachedHostCommand(self, "run", log)
	if err := child.Start(); err != nil {
		return fmt.Errorf("start mesh-host in the background: %w", err)
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), time.Minute)
	defer cancel()
	died := make(chan error, 1)
	go func() { died <- child.Wait(); cancel() }()
	if err := host.WaitRunning(ctx, layout); err != nil {
		select {
		case exitErr := <-died:
			return fmt.Errorf("the host exited during startup (%w); see %s", exitErr, layout.LogFile())
		default:
			return fmt.Errorf("the host is not responding; see %s: %w", layout.LogFile(), err)
		}
	}
	pid := cmp.Or(host.Running(layout), child.Process.Pid)
	if pid != child.Process.Pid {
		// Another mesh-host process is already running. Kill the child, which would otherwise wait for the
		// state directory's lock and take over unexpectedly later.
		_ = child.Process.Kill()
	}
	fmt.Fprintf(cmd.OutOrStdout(), "host is running with PID %d; log: %s\n", pid, layout.LogFile())
	return nil
}

// newDetachedHostCommand prepares a mesh-host subcommand that runs detached from the terminal (setsid). It
// passes on this process's --root, --config and --name flags.
func (o *options) newDetachedHostCommand(program, command string, log *os.File) *exec.Cmd {
	child := exec.Command(program, command, "--root", o.root, "--config", o.config, "--name", o.name)
	child.Stdout, child.Stderr, child.Dir = log, log, "/"
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return child
}

// markFilesCloseOnExec stops the detached host process from inheriting this process's file descriptors.
// Otherwise the host would keep a lock or an SSH session's pipe open for as long as it runs.
func markFilesCloseOnExec() error {
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return err
	}
	for _, entry := range open {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd > 2 {
			syscall.CloseOnExec(fd)
		}
	}
	return nil
}
