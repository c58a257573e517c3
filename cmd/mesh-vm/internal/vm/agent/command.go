//go:build linux

package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/command"
)

const (
	// outputLinger is how long the output of background processes is relayed after a command has exited.
	outputLinger = time.Second
	// maxPipeBytes is Linux's default limit on the size of a pipe.
	maxPipeBytes = 1 << 20
)

// runCommand returns the exit code that a shell would. It kills the command's process group if the stream breaks.
func (a Agent) runCommand(ctx context.Context, request vm.Request, stdio stream.Stdio) (int, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if timeout := time.Duration(request.Seconds) * time.Second; timeout > 0 {
		defer time.AfterFunc(timeout, func() { cancel(stream.Errorf(command.TimedOut, "command timed out after %s", timeout)) }).Stop()
	}
	cmd := exec.CommandContext(ctx, request.Command[0], request.Command[1:]...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = cmp.Or(request.Dir, a.Home), slices.Clip(a.Env), &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if _, err := os.Stat(cmd.Dir); err != nil { // Start would blame the program
		return 0, fmt.Errorf("find the working directory: %w", err)
	}
	p, err := attach(cmd, request.Terminal, stdio.Size)
	defer p.close()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return reportStartFailure(stdio.Stderr, err), nil
	}
	closeFiles(p.childEnds)
	if request.Terminal != "" {
		go followSize(ctx, p.input, stdio.Resized)
	}
	go func() {
		// The input stays open after a failure, so that the command cannot take a part of it for the whole.
		if _, err := io.Copy(p.input, stdio.Stdin); err == nil && request.Terminal == "" {
			p.input.Close()
		}
	}()
	var copying sync.WaitGroup
	var writing sync.Mutex
	for i, to := range []io.Writer{stdio.Stdout, stdio.Stderr}[:len(p.outputs)] {
		copying.Go(func() { copyOutput(lockedWriter{&writing, to}, p.outputs[i]) })
	}
	err = cmd.Wait()
	for _, output := range p.outputs {
		_ = output.SetReadDeadline(time.Now().Add(outputLinger))
	}
	if copying.Wait(); ctx.Err() != nil || cmd.ProcessState == nil {
		return 0, cmp.Or(context.Cause(ctx), err)
	}
	if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		return 128 + int(status.Signal()), nil
	}
	return cmd.ProcessState.ExitCode(), nil
}

func reportStartFailure(stderr io.Writer, err error) (exitCode int) {
	if fmt.Fprintln(stderr, err); errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return 127
	}
	return 126
}

// copyOutput copies until the file's end or its deadline. It then copies what is still buffered, so that a slow client loses nothing.
func copyOutput(to io.Writer, from *os.File) {
	if _, err := io.Copy(to, from); !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	_ = withDescriptor(from, func(fd int) error {
		buffer := make([]byte, 32<<10)
		for left := maxPipeBytes; left > 0; {
			n, err := unix.Read(fd, buffer)
			if n <= 0 {
				return err
			}
			if _, err := to.Write(buffer[:n]); err != nil {
				return err
			}
			left -= n
		}
		return nil
	})
}

type lockedWriter struct {
	mu *sync.Mutex
	to io.Writer
}

func (w lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}
