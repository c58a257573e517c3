package engine

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/client"
)

// Exec runs a command in a container and returns its exit code.
func (e *Engine) Exec(ctx context.Context, id string, command []string) (int, error) {
	return e.Run(ctx, id, command, nil, io.Discard, io.Discard)
}

// Run runs a command in a container and returns its exit code. stdin may be nil. When ctx is done, Run tries
// to kill the command and returns an error that wraps ctx.Err(). The kill works only if the caller can see
// the container's processes.
func (e *Engine) Run(ctx context.Context, id string, command []string, stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	created, err := e.cli.ExecCreate(ctx, id, client.ExecCreateOptions{
		Cmd: command, AttachStdin: stdin != nil, AttachStdout: true, AttachStderr: true,
	})
	if err != nil {
		return 0, wrapEngineError("exec in container", id, err)
	}
	attached, err := e.cli.ExecAttach(ctx, created.ID, client.ExecAttachOptions{})
	if err != nil {
		return 0, wrapEngineError("exec in container", id, err)
	}
	stop := context.AfterFunc(ctx, attached.Close)
	stdinDone := make(chan struct{})
	go func() {
		defer close(stdinDone)
		if stdin != nil {
			_, _ = io.Copy(attached.Conn, stdin) // the command need not read all of its input
			_ = attached.CloseWrite()
		}
	}()
	_, err = stdcopy.StdCopy(stdout, stderr, attached.Reader)
	stop()
	attached.Close()
	<-stdinDone
	if ctx.Err() != nil {
		if e.killExec(created.ID, id) {
			return 0, ctx.Err()
		}
		return 0, fmt.Errorf("%w; the command may still be running in the container", ctx.Err())
	}
	if err != nil {
		return 0, wrapEngineError("exec in container", id, err)
	}
	result, err := e.cli.ExecInspect(ctx, created.ID, client.ExecInspectOptions{})
	if err != nil {
		return 0, wrapEngineError("exec in container", id, err)
	}
	return result.ExitCode, nil
}

// killExec kills a process that [Engine.Run] started, and reports whether it succeeded. It sends SIGKILL
// directly, because container engines have no API for this.
//
// It first checks that the PID is in the container's cgroup. The engine may run in another PID namespace, in
// which case the same number could identify an unrelated process here.
func (e *Engine) killExec(exec, container string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	found, err := e.cli.ExecInspect(ctx, exec, client.ExecInspectOptions{})
	if err != nil || !found.Running {
		return err == nil
	}
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", found.PID))
	if err != nil || found.PID <= 1 || !strings.Contains(string(groups), container) {
		return false
	}
	_ = syscall.Kill(-found.PID, syscall.SIGKILL)
	return syscall.Kill(found.PID, syscall.SIGKILL) == nil
}
