package commands

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/logmerge"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// Limits on retaining the log of a removed container. The timeout keeps a slow engine from delaying an update.
const (
	retainedLines = 1000
	retainedBytes = 256 << 10
	retainTimeout = 10 * time.Second
)

var errNoPreviousRun = errors.New("there is no previous run on this node")

// retainedLog is the redacted end of a removed container's log.
type retainedLog struct {
	Ended time.Time   `json:"ended"`
	Log   command.Log `json:"log"`
}

func (m *Machine) retainedLogFile(resource string) string {
	return filepath.Join(m.RetainedLogs, strings.ReplaceAll(resource, "/", ".")+".json")
}

// loadRetainedLog returns the zero value if the resource has no readable retained log.
func (m *Machine) loadRetainedLog(resource string) retainedLog {
	var retained retainedLog
	if files.ReadJSON(m.retainedLogFile(resource), &retained) != nil {
		return retainedLog{}
	}
	return retained
}

// RetainLog stores the end of the log of a container that is about to be removed. Each resource has one retained
// log: that of the container that ended last.
func (m *Machine) RetainLog(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, retainTimeout)
	defer cancel()
	c, err := m.Engine.Inspect(ctx, id)
	if errors.Is(err, engine.ErrNotFound) {
		return nil
	}
	if err != nil || c.Started.IsZero() {
		return err
	}
	ended := c.Finished
	if c.Status != "exited" {
		ended = time.Now()
	}
	if ended.Before(m.loadRetainedLog(c.Resource()).Ended) {
		return nil
	}
	buffer := m.newLineBuffer(c.Resource(), retainedLines, retainedBytes)
	if err := m.Engine.Logs(ctx, id, time.Time{}, retainedLines+1, func(at time.Time, line string) {
		buffer.truncated = buffer.truncated || len(buffer.lines) == retainedLines
		buffer.appendLogLine(at, line)
	}); err != nil {
		return err
	}
	if err := os.MkdirAll(m.RetainedLogs, 0o700); err != nil {
		return err
	}
	return files.WriteJSON(m.retainedLogFile(c.Resource()), retainedLog{Ended: ended, Log: buffer.toLogResponse("")})
}

// PruneRetainedLogs deletes the retained logs of all resources except those in keep.
func (m *Machine) PruneRetainedLogs(keep []string) error {
	entries, err := os.ReadDir(m.RetainedLogs)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	kept := map[string]bool{}
	for _, resource := range keep {
		kept[m.retainedLogFile(resource)] = true
	}
	for _, entry := range entries {
		if name := filepath.Join(m.RetainedLogs, entry.Name()); !kept[name] {
			err = errors.Join(err, os.Remove(name))
		}
	}
	return err
}

// readPreviousContainerLog reads the run of a resource that ended most recently. That is an earlier run of its
// container, the container that an update in progress has stopped, or a container that was removed.
func (m *Machine) readPreviousContainerLog(ctx context.Context, resource string, since time.Time, buffer *lineBuffer) (command.Log, error) {
	if m.Engine == nil {
		return command.Log{}, errNoPreviousRun
	}
	var last engine.Container
	for _, name := range []string{engine.Name(m.Node, resource), engine.PreviousName(m.Node, resource)} {
		c, err := m.Engine.Inspect(ctx, name)
		if err != nil && !errors.Is(err, engine.ErrNotFound) {
			return command.Log{}, err
		}
		if err == nil && c.Carries(m.Labels) && hasPreviousRun(c) && c.Finished.After(last.Finished) {
			last = c
		}
	}
	switch retained := m.loadRetainedLog(resource); {
	case last.Finished.After(retained.Ended):
		return m.readLastEndedRun(ctx, last, since, buffer)
	case retained.Ended.IsZero():
		return command.Log{}, errNoPreviousRun
	default:
		return retained.linesSince(since, buffer), nil
	}
}

// hasPreviousRun reports whether the last exit of c ended a previous run. A container that has stopped for good
// is still on its current run, whereas one that is waiting to be restarted is not.
func hasPreviousRun(c engine.Container) bool {
	return !c.Finished.IsZero() && (c.Status != "exited" || c.Restarts > 0 || c.Previous)
}

// readLastEndedRun reads the part of a container's log that its last exit ended.
func (m *Machine) readLastEndedRun(ctx context.Context, c engine.Container, since time.Time, buffer *lineBuffer) (command.Log, error) {
	// An engine can stamp a run's last lines after its exit, and its first lines before its start. The middle of
	// the pause between two runs separates them.
	end := time.Now()
	if c.Started.After(c.Finished) {
		end = c.Finished.Add(c.Started.Sub(c.Finished) / 2)
	}
	begin := m.Engine.ExitBefore(ctx, c.ID, c.Finished)
	if begin.After(since) {
		since = begin
	}
	if err := m.Engine.LogsBetween(ctx, c.ID, since, end, buffer.appendLogLine); err != nil {
		return command.Log{}, err
	}
	log := noteIfEmpty(buffer.toLogResponse(""))
	if begin.IsZero() && c.Restarts > 1 && log.Text != "" {
		log.Note = "the engine no longer knows when this run started: the first lines may be from earlier runs"
	}
	return log, nil
}

func (r retainedLog) linesSince(since time.Time, buffer *lineBuffer) command.Log {
	for _, line := range logmerge.Split("", r.Log.Resource, r.Log.Text, r.Log.LineTimes()) {
		if line.Time.IsZero() || !line.Time.Before(since) {
			buffer.appendLogLine(line.Time, line.Text)
		} else {
			r.Log.Cut = false // the missing lines are too old anyway
		}
	}
	if r.Log.Cut {
		buffer.markStartMissing()
	}
	return noteIfEmpty(buffer.toLogResponse(""))
}

func noteIfEmpty(log command.Log) command.Log {
	if log.Text == "" {
		log.Note = "the previous run has no output to show"
	}
	return log
}
