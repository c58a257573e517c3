package convert

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

const (
	serverUID         = 999 // the images' users postgres and mysql
	startPollInterval = 100 * time.Millisecond
	startTimeout      = 15 * time.Minute // allows for loading Redis's data, or a recovery
	maxErrorOutput    = 2000
)

// command returns a command that runs as a server's user in a directory.
func command(ctx context.Context, uid int, dir, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.SysProcAttr, cmd.WaitDelay = dir, provider.AsUser(uid), time.Minute
	return cmd
}

// start starts a command whose output goes to the log, unless it has a Stdout. An error of wait includes the end of that output.
func (c converter) start(cmd *exec.Cmd) (wait func() error, _ error) {
	var output bytes.Buffer
	if cmd.Stderr = io.MultiWriter(c.out, &output); cmd.Stdout == nil {
		cmd.Stdout = cmd.Stderr
	}
	return func() error {
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("%s: %w:\n%s", filepath.Base(cmd.Path), err, tail(output.Bytes()))
		}
		return nil
	}, cmd.Start()
}

func tail(text []byte) []byte {
	if len(text) > maxErrorOutput {
		_, text, _ = bytes.Cut(text[len(text)-maxErrorOutput:], []byte("\n"))
	}
	return bytes.TrimSpace(text)
}

func (c converter) run(cmd *exec.Cmd) error {
	wait, err := c.start(cmd)
	if err != nil {
		return err
	}
	return wait()
}

// privateServer is a server that no application can reach.
type privateServer struct {
	cmd   *exec.Cmd
	stop  os.Signal
	probe func() *exec.Cmd // succeeds once the server has loaded its data
}

// withServer calls use while a server runs, and then waits for its clean shutdown.
func (c converter) withServer(ctx context.Context, s privateServer, use func() error) error {
	wait, err := c.start(s.cmd)
	if err != nil {
		return err
	}
	running, exited := context.WithTimeout(ctx, startTimeout)
	result := make(chan error, 1)
	go func() { result <- wait(); exited() }()
	for s.probe().Run() != nil {
		if !backoff.Sleep(running, startPollInterval) {
			_ = s.cmd.Process.Kill() // unless it has exited
			return errors.Join(errors.New("the server did not start"), <-result)
		}
	}
	return errors.Join(use(), s.cmd.Process.Signal(s.stop), <-result)
}

// copyEntries copies entries of the data directory with their owners and modes.
func (c converter) copyEntries(ctx context.Context, names []string, to string) error {
	for _, name := range names {
		c.logf("copying %s", name)
		if err := c.run(exec.CommandContext(ctx, "cp", "-a", filepath.Join(c.data, name), to)); err != nil {
			return err
		}
	}
	return nil
}
