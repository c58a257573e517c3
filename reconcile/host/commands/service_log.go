package commands

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/services"
)

// A service writes straight to its log file, so that it can outlive the host. Nothing records when it wrote each
// line. A line's time is therefore the one that the line itself starts with or, for a reader that is following
// the log, the time at which the file last changed.

// logChunk is the end of a log file. It starts at the beginning of a line.
type logChunk struct {
	data     []byte
	offset   int64 // of data in the file
	cut      bool  // some of the requested bytes before data did not fit
	modified time.Time
}

// readLogChunk reads at most limit bytes from the end of a file, but none before offset from. If rotation has
// truncated the file to less than that, it ignores from.
func readLogChunk(name string, from int64, limit int) (logChunk, error) {
	f, err := os.Open(name)
	if err != nil {
		return logChunk{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return logChunk{}, err
	}
	if from > info.Size() {
		from = 0
	}
	chunk := logChunk{offset: max(0, from, info.Size()-int64(limit)), modified: info.ModTime()}
	if chunk.data, err = io.ReadAll(io.NewSectionReader(f, chunk.offset, info.Size()-chunk.offset)); err != nil {
		return logChunk{}, err
	}
	if chunk.cut = chunk.offset > from; chunk.cut {
		partial := bytes.IndexByte(chunk.data, '\n') + 1
		chunk.data, chunk.offset = chunk.data[partial:], chunk.offset+int64(partial)
	}
	return chunk, nil
}

// readServiceLog reads a service's log file from a cursor, which is a byte offset.
func readServiceLog(name string, since time.Time, cursor string, buffer *lineBuffer) (command.Log, error) {
	var from int64
	if cursor != "" {
		var err error
		if from, err = strconv.ParseInt(cursor, 10, 64); err != nil {
			return command.Log{}, command.Refuse(command.Malformed, "invalid service log cursor: %v", err)
		}
	}
	chunk, err := readLogChunk(name, from, buffer.maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return command.Log{Cursor: "0"}, nil
	}
	if err != nil {
		return command.Log{}, err
	}
	chunk.data = chunk.data[:bytes.LastIndexByte(chunk.data, '\n')+1] // leave an incomplete last line for the next read
	next := strconv.FormatInt(chunk.offset+int64(len(chunk.data)), 10)
	if cursor == "" {
		log := chunk.linesSince(since, buffer)
		log.Cursor = next
		return log, nil
	}
	buffer.maxLines, buffer.truncated = 0, chunk.cut
	for line := range strings.Lines(string(chunk.data)) {
		buffer.appendLogLine(chunk.modified, strings.TrimSuffix(line, "\n"))
	}
	return buffer.toLogResponse(next), nil
}

// readPreviousServiceLog reads the previous run of the service whose log file is name.
func readPreviousServiceLog(name string, since time.Time, buffer *lineBuffer) (command.Log, error) {
	chunk, err := readLogChunk(services.PreviousLog(name), 0, buffer.maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		err = errNoPreviousRun
	}
	if err != nil {
		return command.Log{}, err
	}
	return noteIfEmpty(chunk.linesSince(since, buffer)), nil
}

// linesSince returns the chunk's lines, except for those that are known to be older than since.
func (c logChunk) linesSince(since time.Time, buffer *lineBuffer) command.Log {
	if c.modified.Before(since) {
		return command.Log{}
	}
	var latest time.Time // lines without a time, such as a stack trace, belong to the last line that had one
	for line := range strings.Lines(string(c.data)) {
		at := leadingTime(line)
		if !at.IsZero() {
			latest = at
		}
		if !latest.IsZero() && latest.Before(since) {
			buffer.reset() // all earlier lines are older too
			c.cut = false
			continue
		}
		buffer.appendLogLine(at, strings.TrimSuffix(line, "\n"))
	}
	if c.cut {
		buffer.markStartMissing()
	}
	log := buffer.toLogResponse("")
	if !since.IsZero() && latest.IsZero() && log.Text != "" {
		log.Note = "this service's lines have no timestamps: showing the last lines, which may be older than requested"
	}
	return log
}

// leadingTimePattern matches an RFC 3339 time that is a line's first word, or its first logfmt or JSON field.
var leadingTimePattern = regexp.MustCompile(
	`^(?:\[|(?:time|ts)="?|\{"(?:time|ts|timestamp)": ?")?(2[01]\d\d-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d))`)

// leadingTime returns the time that a line starts with, or the zero time.
func leadingTime(line string) time.Time {
	found := leadingTimePattern.FindStringSubmatch(line)
	if found == nil {
		return time.Time{}
	}
	at, _ := time.Parse(time.RFC3339Nano, found[1]) // zero if the date does not exist
	return at
}
