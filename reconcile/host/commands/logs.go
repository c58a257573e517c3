package commands

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/logarchive"
)

// logPollInterval is how often logs are polled for new lines.
const logPollInterval = 250 * time.Millisecond

// handleLogs reads the requested logs. If there are no new lines, it polls for up to the request's Wait
// seconds.
func (m *Machine) handleLogs(ctx context.Context, order command.Order) (any, error) {
	var in command.LogsIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	if in.Cursors == nil {
		in.Cursors = command.Cursors{}
	}
	if m.Search == nil && (in.Archive != nil || in.Grep != "" || !in.Until.IsZero()) {
		return nil, command.Refuse(command.Refused, "node %s cannot search logs", m.Node)
	}
	if in.Archive != nil {
		if err := m.addArchivedResources(&in); err != nil {
			return nil, err
		}
	}
	for deadline := time.Now().Add(time.Duration(in.Wait) * time.Second); ; {
		out, hasOutput := command.LogsOut{Resources: []command.Log{}, Archived: in.Archive != nil}, false
		for _, resource := range in.Resources {
			log, err := m.readLog(ctx, resource, in)
			if err != nil {
				addNote(&log, err.Error())
			}
			log.Resource = resource
			hasOutput = hasOutput || log.Text != ""
			out.Resources = append(out.Resources, log)
		}
		if in.Archive != nil {
			m.extendCutLogs(ctx, in, out.Resources)
		}
		if hasOutput || time.Now().After(deadline) {
			return out, ctx.Err()
		}
		for _, log := range out.Resources {
			in.Cursors[log.Resource] = log.Cursor
		}
		if !backoff.Sleep(ctx, logPollInterval) {
			return nil, ctx.Err()
		}
	}
}

func (m *Machine) readLog(ctx context.Context, resource string, in command.LogsIn) (command.Log, error) {
	return m.readLogWithin(ctx, resource, in, command.MaxOutput/len(in.Resources))
}

func (m *Machine) readLogWithin(ctx context.Context, resource string, in command.LogsIn, maxBytes int) (command.Log, error) {
	pattern, err := logarchive.Compile(in.Grep)
	if err != nil {
		return command.Log{}, err
	}
	buffer := m.newLineBuffer(resource, in.Tail, maxBytes)
	buffer.filter = m.lineFilter(resource, pattern, in.Until)
	isFirst := in.Cursors[resource] == ""
	switch file := m.ServiceLog(resource); {
	case file != "" && in.Previous:
		return readPreviousServiceLog(file, in.Since, buffer)
	case file != "" && isFirst && (buffer.filter != nil || in.Archive != nil):
		return searchServiceLog(file, in, buffer)
	case file != "":
		return readServiceLog(file, in.Since, in.Cursors[resource], buffer)
	case in.Previous:
		return m.readPreviousContainerLog(ctx, resource, in.Since, buffer)
	case in.Archive != nil && isFirst:
		return m.searchContainerLogs(ctx, resource, in, pattern, buffer.maxBytes)
	}
	c, err := m.findContainer(ctx, resource)
	if err != nil {
		return command.Log{Cursor: in.Cursors[resource]}, err
	}
	return m.readContainerLog(ctx, c.ID, in, in.Cursors[resource], buffer)
}

// readContainerLog reads a container's log, resuming at cursor. A cursor has the form "TIME/N". TIME is the
// timestamp of the last line read, and N counts the lines already read with that timestamp.
func (m *Machine) readContainerLog(ctx context.Context, id string, in command.LogsIn, cursor string, buffer *lineBuffer) (command.Log, error) {
	since, tail := in.Since, in.Tail
	if buffer.filter != nil {
		tail = 0 // the limit applies to the selected lines
	}
	last, seen := time.Now(), 0
	if cursor != "" {
		stamp, count, _ := strings.Cut(cursor, "/")
		var err error
		if last, err = time.Parse(time.RFC3339Nano, stamp); err != nil {
			return command.Log{}, command.Refuse(command.Malformed, "invalid container log cursor: %v", err)
		}
		seen, _ = strconv.Atoi(count)
		since, tail, buffer.maxLines = last, 0, 0
	}
	from, skip := last, seen
	err := m.Engine.Logs(ctx, id, since, tail, func(at time.Time, line string) {
		if cursor != "" && (at.Before(from) || (at.Equal(from) && skip > 0)) {
			skip--
			return
		}
		if !at.Equal(last) {
			last, seen = at, 0
		}
		seen++
		buffer.appendLogLine(at, line)
	})
	return buffer.toLogResponse(containerCursor(last, seen)), err
}

func containerCursor(last time.Time, seen int) string {
	return fmt.Sprintf("%s/%d", last.UTC().Format(time.RFC3339Nano), seen)
}

// Tail returns the last lines of a container's or service's log.
func (m *Machine) Tail(ctx context.Context, resource string, lines int) (string, error) {
	log, err := m.readLog(ctx, resource, command.LogsIn{Resources: make([]string, 8), Tail: lines})
	return log.Text, err
}
