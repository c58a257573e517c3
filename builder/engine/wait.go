package engine

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/builder/lines"
)

// How often a container's state is polled while its log is open, and after the log has ended.
const (
	runningPollInterval = time.Second
	exitingPollInterval = 25 * time.Millisecond
)

// logEndTimeout is how long a followed log may take to end after its container has exited.
const logEndTimeout = 2 * time.Second

// startAndWait starts the container, streams its log and checks its exit status.
//
// Podman can miss an exit that happens just as a request begins. Its wait call and its followed log then never end,
// and a followed log can also end before the last lines. So the exit is polled, and the log is read again afterwards.
func (e *Engine) startAndWait(ctx context.Context, id string, log func(string)) error {
	if _, err := e.api.ContainerStart(ctx, id, client.ContainerStartOptions{}); err != nil {
		return fmt.Errorf("start container: %w", err)
	}
	output := &lines.Writer{Say: log}
	defer output.Flush()
	stdout, stderr := &resumingWriter{w: output}, &resumingWriter{w: output}

	following, stopFollowing := context.WithCancel(ctx)
	logEnded := make(chan struct{})
	go func() {
		defer close(logEnded)
		_ = e.copyLog(following, id, true, stdout, stderr) // the second read reports a lasting failure
	}()
	status, err := e.pollExit(ctx, id, logEnded)
	if err == nil {
		// Let the follower finish: if the engine has rotated the log, the second read skips lines that are new.
		select {
		case <-logEnded:
		case <-time.After(logEndTimeout):
		}
	}
	stopFollowing()
	<-logEnded
	if err != nil {
		return err
	}
	stdout.rewind()
	stderr.rewind()
	if err := e.copyLog(ctx, id, false, stdout, stderr); err != nil {
		return fmt.Errorf("read container log: %w", err)
	}
	if status != 0 {
		return &ExitError{Status: int64(status)}
	}
	return nil
}

// pollExit waits until a started container has exited, and returns its exit status.
func (e *Engine) pollExit(ctx context.Context, id string, logEnded <-chan struct{}) (int, error) {
	interval := runningPollInterval
	for {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-logEnded:
			logEnded, interval = nil, exitingPollInterval
		case <-time.After(interval):
			interval = min(2*interval, runningPollInterval)
		}
		found, err := e.api.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
		if err != nil {
			return 0, fmt.Errorf("wait for container to exit: %w", err)
		}
		// Podman reports "stopped" until it has cleaned up.
		if state := found.Container.State; state.Status == container.StateExited || state.Status == container.StateDead || state.Status == "stopped" {
			return state.ExitCode, nil
		}
	}
}

func (e *Engine) copyLog(ctx context.Context, id string, follow bool, stdout, stderr io.Writer) error {
	log, err := e.api.ContainerLogs(ctx, id, client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Follow: follow})
	if err != nil {
		return err
	}
	defer log.Close()
	_, err = stdcopy.StdCopy(stdout, stderr, log)
	return err
}

// resumingWriter receives a stream more than once from its start, and passes each byte on once.
type resumingWriter struct {
	w       io.Writer
	written int // bytes passed on
	skip    int // bytes still to drop since the last rewind
}

func (r *resumingWriter) rewind() { r.skip = r.written }

func (r *resumingWriter) Write(p []byte) (int, error) {
	skipped := min(r.skip, len(p))
	r.skip -= skipped
	n, err := r.w.Write(p[skipped:])
	r.written += n
	return skipped + n, err
}
