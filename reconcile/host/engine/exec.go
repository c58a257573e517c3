package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
)

// Exec runs a command in a container and returns its exit code.
func (e *Engine) Exec(ctx context.Context, id string, command []string) (int, error) {
	return e.Run(ctx, id, command, nil, io.Discard, io.Discard)
}

// Run runs a command in a container and returns its exit code. stdin may be nil. See [Engine.RunProcess] for
// cancellation.
func (e *Engine) Run(ctx context.Context, id string, command []string, stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	return e.RunProcess(ctx, id, Process{Command: command, Stdin: stdin, Stdout: stdout, Stderr: stderr})
}

// Process describes a command to run in a container.
type Process struct {
	Command []string
	// Stdin may be nil. A read from it may still be in progress when the command has ended.
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Terminal, if not empty, allocates a terminal and is the value of TERM. All output then goes to Stdout.
	Terminal string
	Size     stream.Size
	Resized  <-chan stream.Size
}

// detachKeys replaces the engines' default, Ctrl-P Ctrl-Q, which cannot be disabled. The engine holds back the first key
// until the next one arrives, so it is one that few programs use.
const detachKeys = "ctrl-^,ctrl-@,ctrl-_,ctrl-],ctrl-@,ctrl-],ctrl-_,ctrl-@"

// execPollInterval is the delay between two requests that wait for an exec's state to change.
const execPollInterval = 50 * time.Millisecond

// RunProcess runs a command in a container and returns its exit code. When parent is done or one of the command's streams
// fails, RunProcess tries to kill the command and returns an error that wraps the cause. The kill works only if the
// caller can see the container's processes.
func (e *Engine) RunProcess(parent context.Context, id string, p Process) (int, error) {
	exec, attached, err := e.startExec(parent, id, p)
	if err != nil {
		return 0, wrapEngineError("exec in container", id, err)
	}
	ctx, cancel := context.WithCancelCause(parent)
	output := newSpool()
	var running sync.WaitGroup
	defer running.Wait()
	defer attached.Close()
	defer cancel(nil)
	context.AfterFunc(ctx, func() { output.close(context.Cause(ctx)) })
	running.Go(func() { output.fill(attached.Reader) })
	running.Go(func() {
		output.expandOnExit(ctx, func(ctx context.Context) (execState, error) { return e.inspectExec(ctx, exec) })
	})
	if p.Stdin != nil {
		go func() {
			if err := copyInput(attached, p); err != nil {
				cancel(err)
			}
		}()
	}
	if p.Terminal != "" {
		running.Go(func() { e.followTerminalSize(ctx, exec, p.Size, p.Resized) })
		_, err = io.Copy(p.Stdout, output)
	} else {
		err = demultiplex(p.Stdout, p.Stderr, output)
	}
	code := 0
	if err == nil {
		code, err = e.awaitExit(ctx, exec)
	}
	if err == nil {
		return code, nil
	}
	err = cmp.Or(parent.Err(), context.Cause(ctx), wrapEngineError("exec in container", id, err))
	// Kill before detaching. Detaching closes the command's input, and it would take partial input for the whole.
	if !e.killExec(exec, id) {
		err = fmt.Errorf("%w; the command may still be running in the container", err)
	}
	return 0, err
}

func (e *Engine) startExec(ctx context.Context, id string, p Process) (string, client.ExecAttachResult, error) {
	options := client.ExecCreateOptions{Cmd: p.Command, AttachStdin: p.Stdin != nil, AttachStdout: true, AttachStderr: true, DetachKeys: detachKeys}
	if p.Terminal != "" {
		options.TTY, options.Env = true, []string{"TERM=" + p.Terminal}
		options.ConsoleSize = client.ConsoleSize{Height: uint(p.Size.Rows), Width: uint(p.Size.Columns)}
	}
	created, err := e.cli.ExecCreate(ctx, id, options)
	if err != nil {
		return "", client.ExecAttachResult{}, err
	}
	attached, err := e.cli.ExecAttach(ctx, created.ID, client.ExecAttachOptions{TTY: options.TTY, ConsoleSize: options.ConsoleSize})
	return created.ID, attached, err
}

// copyInput sends p.Stdin to a command. It returns only errors from reading, because a command need not read all of
// its input.
func copyInput(attached client.ExecAttachResult, p Process) error {
	_, err := io.Copy(attached.Conn, p.Stdin)
	if failed := (*net.OpError)(nil); err != nil && !errors.As(err, &failed) {
		return fmt.Errorf("read the command's input: %w", err)
	}
	if err == nil && p.Terminal == "" { // with a terminal, Docker would also close the output
		_ = attached.CloseWrite()
	}
	return nil
}

// followTerminalSize applies size and each change to an exec's terminal until ctx is done. Older engines ignore the
// initial size in the request that creates the exec, and refuse a resize until the command has started.
func (e *Engine) followTerminalSize(ctx context.Context, exec string, size stream.Size, resized <-chan stream.Size) {
	const maxAttempts = 100
	for attempt := 1; ; attempt++ {
		var retry <-chan time.Time
		_, err := e.cli.ExecResize(ctx, exec, client.ExecResizeOptions{Height: uint(size.Rows), Width: uint(size.Columns)})
		if err != nil && attempt < maxAttempts {
			retry = time.After(execPollInterval)
		}
		select {
		case <-ctx.Done():
			return
		case size = <-resized:
		case <-retry:
		}
	}
}

type execState struct {
	Running  bool
	ExitCode *int // Docker leaves it nil until the command has ended
	PID      int
}

// starting reports whether the engine has yet to record the command's process. Docker attaches the caller before that,
// and the process may already be running.
func (s execState) starting() bool { return s.PID == 0 && (s.Running || s.ExitCode == nil) }

// inspectExec replaces the client's ExecInspect, which cannot decode Podman's response if the exec has detach keys.
func (e *Engine) inspectExec(ctx context.Context, exec string) (state execState, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine/exec/"+exec+"/json", nil)
	if err != nil {
		return state, err
	}
	response, err := e.rawClient().Do(request)
	if err != nil {
		return state, err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		err = json.NewDecoder(response.Body).Decode(&state)
	case http.StatusNotFound: // the container was removed
		err = cerrdefs.ErrNotFound
	default:
		err = fmt.Errorf("read the command's state: the engine returned %s", response.Status)
	}
	return state, err
}

// awaitExit returns an exec's exit code. The output can end before the engine has recorded it.
func (e *Engine) awaitExit(ctx context.Context, exec string) (int, error) {
	for {
		found, err := e.inspectExec(ctx, exec)
		switch {
		case err != nil:
			return 0, err
		case !found.Running && found.ExitCode == nil:
			return 0, errors.New("the engine did not start the command")
		case !found.Running:
			return *found.ExitCode, nil
		case !backoff.Sleep(ctx, execPollInterval):
			return 0, ctx.Err()
		}
	}
}

// killExec kills a process that [Engine.RunProcess] started, and reports whether it succeeded. It sends signals
// directly, because container engines have no API for this.
func (e *Engine) killExec(exec, container string) bool {
	e.awaitResume(context.Background(), container) // a paused parent cannot reap its children; see killTree
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	found, err := e.inspectExec(ctx, exec)
	for err == nil && found.starting() && backoff.Sleep(ctx, execPollInterval) {
		found, err = e.inspectExec(ctx, exec)
	}
	if err != nil || !found.Running {
		return err == nil
	}
	return InContainer(found.PID, container) && killTree(ctx, found.PID)
}

// InContainer reports whether a process is in the cgroup of the container with the given ID. The engine may run in
// another PID namespace, in which case a PID that it reports could identify an unrelated process here.
func InContainer(pid int, container string) bool {
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return err == nil && pid > 1 && strings.Contains(string(groups), container)
}
