package commands

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// handleExec runs a command in a container.
func (m *Machine) handleExec(ctx context.Context, order command.Order) (any, error) {
	var in command.ExecIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	c, err := m.RunningContainer(ctx, in.Resource)
	if err != nil {
		return nil, err
	}
	timeout := time.Duration(in.Seconds) * time.Second
	execCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var stdin io.Reader
	if in.Input != nil {
		stdin = bytes.NewReader(in.Input)
	}
	stdout, stderr := tailBuffer{limit: command.MaxOutput / 2}, tailBuffer{limit: command.MaxOutput / 2}
	code, err := m.Engine.Run(execCtx, c.ID, in.Command, stdin, &stdout, &stderr)
	out := command.ExecOut{ExitCode: code, Stdout: stdout.data, Stderr: stderr.data, Cut: stdout.truncated || stderr.truncated}
	if execCtx.Err() != nil && ctx.Err() == nil {
		return out, command.Refuse(command.TimedOut, "command timed out after %s: %v", timeout, err)
	}
	if err != nil {
		return nil, err
	}
	return out, nil
}

// RunningContainer returns a resource's current container, or a [command.NotRunning] error.
func (m *Machine) RunningContainer(ctx context.Context, resource string) (engine.Container, error) {
	c, err := m.findContainer(ctx, resource)
	if err == nil && !c.Running() {
		err = command.Refuse(command.NotRunning, "container %s on %s is %s, not running", resource, m.Node, c.Status)
	}
	return c, err
}

// tailBuffer is a writer that retains only the end of its input, up to a size limit in bytes.
type tailBuffer struct {
	limit     int
	data      []byte
	truncated bool
}

func (l *tailBuffer) Write(p []byte) (int, error) {
	l.data = append(l.data, p...)
	if over := len(l.data) - l.limit; over > 0 {
		l.data, l.truncated = append(l.data[:0], l.data[over:]...), true
	}
	return len(p), nil
}
