package commands

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/command"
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
	for deadline := time.Now().Add(time.Duration(in.Wait) * time.Second); ; {
		out, hasOutput := command.LogsOut{Resources: []command.Log{}}, false
		for _, resource := range in.Resources {
			log, err := m.readLog(ctx, resource, in)
			if err != nil {
				log.Note = err.Error()
			}
			log.Resource = resource
			hasOutput = hasOutput || log.Text != ""
			out.Resources = append(out.Resources, log)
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
	buffer := &lineBuffer{maxLines: in.Tail, maxBytes: command.MaxOutput / len(in.Resources)}
	if m.Redact != nil {
		buffer.redact = func(text string) string { return m.Redact(resource, text) }
	}
	if file := m.ServiceLog(resource); file != "" {
		return readServiceLog(file, in, in.Cursors[resource], buffer)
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
		if cursor != "" && (at.Before(from) || at.Equal(from) && skip > 0) {
			skip--
			return
		}
		if !at.Equal(last) {
			last, seen = at, 0
		}
		seen++
		buffer.appendLogLine(line)
	})
	return buffer.toLogResponse(fmt.Sprintf("%s/%d", last.UTC().Format(time.RFC3339Nano), seen)), err
}

// readServiceLog reads a service's log file from a cursor, which is a byte offset. If rotation has truncated
// the file, it reads from the start.
func readServiceLog(name string, in command.LogsIn, cursor string, buffer *lineBuffer) (command.Log, error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return command.Log{Cursor: "0"}, nil
	}
	if err != nil {
		return command.Log{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return command.Log{}, err
	}
	begin, note, atLineStart := max(0, info.Size()-int64(buffer.maxBytes)), "", false
	if cursor != "" {
		at, err := strconv.ParseInt(cursor, 10, 64)
		if err != nil {
			return command.Log{}, command.Refuse(command.Malformed, "invalid service log cursor: %v", err)
		}
		if at > info.Size() {
			at = 0
		}
		buffer.maxLines, atLineStart = 0, at >= begin
		begin = max(begin, at)
	} else if !in.Since.IsZero() {
		if info.ModTime().Before(in.Since) {
			return command.Log{Cursor: strconv.FormatInt(info.Size(), 10)}, nil
		}
		note = "service logs have no timestamps: showing the last lines, which may be older than requested"
	}
	data, err := io.ReadAll(io.NewSectionReader(f, begin, info.Size()-begin))
	if err != nil {
		return command.Log{}, err
	}
	if begin > 0 && !atLineStart { // skip the partial first line
		rest := data[bytes.IndexByte(data, '\n')+1:]
		begin += int64(len(data) - len(rest))
		data = rest
	}
	data = data[:bytes.LastIndexByte(data, '\n')+1] // leave an incomplete last line for the next read
	for line := range strings.Lines(string(data)) {
		buffer.appendLogLine(strings.TrimSuffix(line, "\n"))
	}
	buffer.truncated = buffer.truncated || begin > 0 && !atLineStart && (buffer.maxLines == 0 || len(buffer.entries) < buffer.maxLines)
	log := buffer.toLogResponse(strconv.FormatInt(begin+int64(len(data)), 10))
	log.Note = note
	return log, nil
}

// lineBuffer stores the most recently added lines, up to maxBytes and maxLines. A maxLines of 0 means no line
// limit.
type lineBuffer struct {
	maxLines, maxBytes int
	entries            []string
	size               int
	truncated          bool                // output was dropped to fit maxBytes
	redact             func(string) string // removes secrets from log text; may be nil
}

func (l *lineBuffer) appendLogLine(line string) {
	if l.redact != nil { // redact first, because truncation could split a secret so that it no longer matches
		line = l.redact(line)
	}
	if len(line) >= l.maxBytes {
		line, l.truncated = line[len(line)-l.maxBytes+1:], true
	}
	l.entries = append(l.entries, line)
	l.size += len(line) + 1
	for l.size > l.maxBytes || l.maxLines > 0 && len(l.entries) > l.maxLines {
		l.truncated = l.truncated || l.size > l.maxBytes
		l.size -= len(l.entries[0]) + 1
		l.entries = l.entries[1:]
	}
}

func (l *lineBuffer) toLogResponse(cursor string) command.Log {
	text := strings.Join(l.entries, "\n")
	if l.redact != nil { // redact the joined text too, because a secret can span lines
		text = l.redact(text)
	}
	if len(l.entries) > 0 {
		text += "\n"
	}
	return command.Log{Text: strings.ToValidUTF8(text, "\uFFFD"), Cut: l.truncated, Cursor: cursor}
}

// Tail returns the last lines of a container's or service's log.
func (m *Machine) Tail(ctx context.Context, resource string, lines int) (string, error) {
	log, err := m.readLog(ctx, resource, command.LogsIn{Resources: make([]string, 8), Tail: lines})
	return log.Text, err
}
