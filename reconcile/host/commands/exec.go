package commands

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
)

// handleExec runs a command in a container.
func (m *Machine) handleExec(ctx context.Context, order command.Order) (any, error) {
	var in command.ExecIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	c, err := m.findContainer(ctx, in.Resource)
	if err != nil {
		return nil, err
	}
	if !c.Running() {
		return nil, command.Refuse(command.NotRunning, "cannot exec: container %s on %s is %s, not running", in.Resource, m.Node, c.Status)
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
