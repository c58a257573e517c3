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

	"github.com/mesh-control/mesh/reconcile/command"
)

// lookAgain is the pause between two looks for something new.
const lookAgain = 250 * time.Millisecond

// logs reads, and when there is nothing and the asker waits, reads again.
func (m *Machine) logs(ctx context.Context, order command.Order) (any, error) {
	var in command.LogsIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	if in.Cursors == nil {
		in.Cursors = command.Cursors{}
	}
	for deadline := time.Now().Add(time.Duration(in.Wait) * time.Second); ; {
		out, some := command.LogsOut{Resources: []command.Log{}}, false
		for _, resource := range in.Resources {
			log, err := m.log(ctx, resource, in)
			if err != nil {
				log.Note = err.Error()
			}
			log.Resource = resource
			some = some || log.Text != ""
			out.Resources = append(out.Resources, log)
		}
		if some || time.Now().After(deadline) {
			return out, ctx.Err()
		}
		for _, log := range out.Resources {
			in.Cursors[log.Resource] = log.Cursor
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(lookAgain):
		}
	}
}

func (m *Machine) log(ctx context.Context, resource string, in command.LogsIn) (command.Log, error) {
	kept := &lastLines{lines: in.Tail, bytes: command.MaxOutput / len(in.Resources)}
	if m.Redact != nil {
		kept.redact = func(text string) string { return m.Redact(resource, text) }
	}
	if file := m.ServiceLog(resource); file != "" {
		return serviceLog(file, in, in.Cursors[resource], kept)
	}
	c, err := m.container(ctx, resource)
	if err != nil {
		return command.Log{Cursor: in.Cursors[resource]}, err
	}
	return m.containerLog(ctx, c.ID, in, in.Cursors[resource], kept)
}

// containerLog reads on from a cursor "<time of the last line>/<lines of that time>".
func (m *Machine) containerLog(ctx context.Context, id string, in command.LogsIn, cursor string, kept *lastLines) (command.Log, error) {
	since, tail := in.Since, in.Tail
	last, seen := time.Now(), 0
	if cursor != "" {
		stamp, count, _ := strings.Cut(cursor, "/")
		var err error
		if last, err = time.Parse(time.RFC3339Nano, stamp); err != nil {
			return command.Log{}, command.Refuse(command.Malformed, "cursor: %v", err)
		}
		seen, _ = strconv.Atoi(count)
		since, tail, kept.lines = last, 0, 0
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
		kept.add(line)
	})
	return kept.log(fmt.Sprintf("%s/%d", last.UTC().Format(time.RFC3339Nano), seen)), err
}

// serviceLog reads on from a cursor that is a place in the file. The file is emptied in place
// when it has grown large, and read from its beginning then.
func serviceLog(name string, in command.LogsIn, cursor string, kept *lastLines) (command.Log, error) {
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
	begin, note, whole := max(0, info.Size()-int64(kept.bytes)), "", false
	if cursor != "" {
		at, err := strconv.ParseInt(cursor, 10, 64)
		if err != nil {
			return command.Log{}, command.Refuse(command.Malformed, "cursor: %v", err)
		}
		if at > info.Size() {
			at = 0
		}
		kept.lines, whole = 0, at >= begin
		begin = max(begin, at)
	} else if !in.Since.IsZero() {
		if info.ModTime().Before(in.Since) {
			return command.Log{Cursor: strconv.FormatInt(info.Size(), 10)}, nil
		}
		note = "a service's log has no times: these are its last lines, some perhaps older"
	}
	data, err := io.ReadAll(io.NewSectionReader(f, begin, info.Size()-begin))
	if err != nil {
		return command.Log{}, err
	}
	if begin > 0 && !whole { // somewhere in a line
		rest := data[bytes.IndexByte(data, '\n')+1:]
		begin += int64(len(data) - len(rest))
		data = rest
	}
	data = data[:bytes.LastIndexByte(data, '\n')+1] // the rest is no whole line yet, and is read the next time
	for line := range strings.Lines(string(data)) {
		kept.add(strings.TrimSuffix(line, "\n"))
	}
	kept.cut = kept.cut || begin > 0 && !whole && (kept.lines == 0 || len(kept.kept) < kept.lines)
	log := kept.log(strconv.FormatInt(begin+int64(len(data)), 10))
	log.Note = note
	return log, nil
}

// lastLines keeps the last lines it is given: so many, when lines is not 0, and so many bytes.
type lastLines struct {
	lines, bytes int
	kept         []string
	size         int
	cut          bool                // by bytes
	redact       func(string) string // may be nil
}

func (l *lastLines) add(line string) {
	if l.redact != nil { // before a cut can split a secret
		line = l.redact(line)
	}
	if len(line) >= l.bytes {
		line, l.cut = line[len(line)-l.bytes+1:], true
	}
	l.kept = append(l.kept, line)
	l.size += len(line) + 1
	for l.size > l.bytes || l.lines > 0 && len(l.kept) > l.lines {
		l.cut = l.cut || l.size > l.bytes
		l.size -= len(l.kept[0]) + 1
		l.kept = l.kept[1:]
	}
}

func (l *lastLines) log(cursor string) command.Log {
	text := strings.Join(l.kept, "\n")
	if l.redact != nil { // a secret can span lines
		text = l.redact(text)
	}
	if len(l.kept) > 0 {
		text += "\n"
	}
	return command.Log{Text: strings.ToValidUTF8(text, "\uFFFD"), Cut: l.cut, Cursor: cursor}
}

// Tail gives the last lines that a container or service wrote.
func (m *Machine) Tail(ctx context.Context, resource string, lines int) (string, error) {
	log, err := m.log(ctx, resource, command.LogsIn{Resources: make([]string, 8), Tail: lines})
	return log.Text, err
}
