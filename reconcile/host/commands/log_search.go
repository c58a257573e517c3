package commands

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/logarchive"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
)

// LogSearch reads the logs of earlier releases. Only package host can create one.
type LogSearch struct {
	Archive *logarchive.Archive
	// Containers lists a module's existing containers.
	Containers func(ctx context.Context, module string) ([]logarchive.Container, error)
	// RedactLine is like [Machine.Redact], but also removes a single line of a longer secret.
	RedactLine func(resource, line string) string
}

// addArchivedResources adds the selected resources that are no longer declared.
func (m *Machine) addArchivedResources(in *command.LogsIn) error {
	selected := in.Archive
	for _, id := range m.Search.Archive.Resources(selected.Module) {
		if (selected.Resource == "" || copies.Selects(selected.Module+"/"+selected.Resource, id)) && !slices.Contains(in.Resources, id) {
			in.Resources = append(in.Resources, id)
		}
	}
	if len(in.Resources) == 0 && !selected.MayBeEmpty {
		name := strings.TrimSuffix(selected.Module+"/"+selected.Resource, "/")
		return command.Refuse(command.NotRunning, "%s is not running on %s, and has no stored logs there; mesh ps %s lists its containers", name, m.Node, selected.Module)
	}
	return nil
}

// extendCutLogs reads the logs that were cut again, if the others have left most of the response unused. A module can have many
// resources that no longer run.
func (m *Machine) extendCutLogs(ctx context.Context, in command.LogsIn, logs []command.Log) {
	spare, cut := command.MaxOutput, []int{}
	for i, log := range logs {
		if log.Cut {
			cut = append(cut, i)
		} else {
			spare -= len(log.Text) + minLineCost*len(log.LineTimes())
		}
	}
	if len(cut) == 0 || spare/len(cut) < 2*command.MaxOutput/len(logs) {
		return
	}
	for _, i := range cut {
		if longer, err := m.readLogWithin(ctx, logs[i].Resource, in, spare/len(cut)); err == nil {
			longer.Resource = logs[i].Resource
			logs[i] = longer
		}
	}
}

// lineFilter returns a function that redacts a line and then applies Grep and Until, or nil if the request has neither. Matching
// the unredacted line would let the caller guess a secret one character at a time.
func (m *Machine) lineFilter(resource string, pattern *logarchive.Pattern, until time.Time) func(time.Time, string) (string, bool) {
	if pattern == nil && until.IsZero() {
		return nil
	}
	return func(at time.Time, line string) (string, bool) {
		line = m.Search.RedactLine(resource, line)
		return line, (until.IsZero() || !at.After(until)) && pattern.Matches(line)
	}
}

// searchContainerLogs reads the lines of all containers that a resource has had.
func (m *Machine) searchContainerLogs(ctx context.Context, resource string, in command.LogsIn, pattern *logarchive.Pattern, maxBytes int) (command.Log, error) {
	query := logarchive.Query{
		Resource: resource, From: in.Since, To: in.Until, Pattern: pattern, MaxLines: in.Tail, MaxBytes: maxBytes,
	}
	end := logarchive.Position{Time: time.Now()}
	found, err := m.searchArchive(ctx, in.Archive.Module, query)
	if errors.Is(err, engine.ErrNotFound) { // a deploy has removed the container meanwhile, so its last lines are stored now
		found, err = m.searchArchive(ctx, in.Archive.Module, query)
	}
	if c, err := m.findContainer(ctx, resource); err == nil && found.Positions[c.ID].Count > 0 {
		end = found.Positions[c.ID]
	}
	buffer := &lineBuffer{maxBytes: maxBytes, truncated: found.Cut, redact: func(text string) string { return text }}
	var releases []int64
	for _, line := range found.Lines {
		buffer.appendLogLine(line.Time, line.Text)
		releases = append(releases, in.Archive.ReleaseOf(line.Container.Epoch, line.Container.Generation))
	}
	log := buffer.toLogResponse(containerCursor(end.Time, end.Count))
	if log.Note = describeMissingLines(found); len(releases) > 0 {
		log.Releases = &releases
	}
	return log, err
}

func (m *Machine) searchArchive(ctx context.Context, module string, query logarchive.Query) (logarchive.Result, error) {
	existing, listErr := m.Search.Containers(ctx, module)
	query.Existing = slices.DeleteFunc(existing, func(c logarchive.Container) bool { return c.Resource != query.Resource })
	found, err := m.Search.Archive.Search(ctx, query)
	return found, errors.Join(listErr, err)
}

func describeMissingLines(found logarchive.Result) string {
	format := func(at time.Time) string { return at.UTC().Format(time.RFC3339) }
	var notes []string
	if !found.Dropped.IsZero() {
		notes = append(notes, "lines up to "+format(found.Dropped)+" were dropped, because the module's logs reached their size or age limit")
	}
	if lost := found.Lost; !lost.To.IsZero() {
		period := "before " + format(lost.To)
		if !lost.From.IsZero() {
			period = "between " + format(lost.From) + " and " + format(lost.To)
		}
		notes = append(notes, "lines "+period+" may be missing, because the host could not store them in time")
	}
	return strings.Join(notes, "; ")
}

// searchServiceLog passes the whole of a service's log, and the part that was rotated last, through the buffer's filter.
func searchServiceLog(name string, in command.LogsIn, buffer *lineBuffer) (command.Log, error) {
	if info, err := os.Stat(name); err == nil && info.ModTime().Before(in.Since) {
		return command.Log{Cursor: strconv.FormatInt(info.Size(), 10)}, nil
	}
	var first, latest time.Time // a line without a time belongs to the last line that had one
	onLine := func(line string) {
		if at := leadingTime(line); !at.IsZero() {
			if latest = at; first.IsZero() {
				first = at
			}
		}
		if latest.IsZero() || !latest.Before(in.Since) {
			buffer.appendLogLine(latest, line)
		} else if latest.Equal(first) { // the lines before the first time are too old as well
			buffer.reset()
		}
	}
	rotated, rotatedErr := readCompleteLines(name+".1", onLine)
	size, err := readCompleteLines(name, onLine)
	log := buffer.toLogResponse(strconv.FormatInt(size, 10))
	if rotated > 0 && (first.IsZero() || first.After(in.Since)) {
		addNote(&log, "earlier lines were dropped when this service's log was rotated")
	}
	if hasPeriod := !in.Since.IsZero() || !in.Until.IsZero(); hasPeriod && latest.IsZero() && log.Text != "" {
		addNote(&log, "this service's lines have no timestamps, so they may be outside the requested period")
	}
	return log, errors.Join(rotatedErr, err)
}

// readCompleteLines returns the offset after the last line. A missing file has no lines.
func readCompleteLines(name string, onLine func(string)) (offset int64, _ error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	for lines := bufio.NewReader(io.LimitReader(f, info.Size())); ; {
		line, err := lines.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return offset, nil
		}
		if err != nil {
			return offset, fmt.Errorf("read a service's log: %w", err)
		}
		offset += int64(len(line))
		onLine(strings.TrimSuffix(line, "\n"))
	}
}

func addNote(log *command.Log, note string) { log.Note = strings.TrimPrefix(log.Note+"; "+note, "; ") }
