package commands

import (
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
)

// minLineCost is the size of a line's time in a response. Shorter lines count as this long, which bounds the
// size of the times as well as that of the text.
const minLineCost = 20

// lineBuffer stores the most recently added lines, up to maxBytes and maxLines. A maxLines of 0 means no line
// limit.
type lineBuffer struct {
	maxLines, maxBytes int
	lines              []string
	times              []int64 // see [command.Log.Times]
	size               int
	truncated          bool                                   // output was dropped to fit maxBytes
	redact             func(string) string                    // removes secrets from log text
	filter             func(time.Time, string) (string, bool) // see [Machine.lineFilter]; may be nil
}

func (m *Machine) newLineBuffer(resource string, maxLines, maxBytes int) *lineBuffer {
	return &lineBuffer{maxLines: maxLines, maxBytes: max(maxBytes, minLineCost), redact: func(text string) string {
		if m.Redact == nil {
			return text
		}
		return m.Redact(resource, text)
	}}
}

func lineCost(line string) int { return max(len(line)+1, minLineCost) }

// appendLogLine adds a line. at is zero if the line's time is unknown.
func (l *lineBuffer) appendLogLine(at time.Time, line string) {
	if l.filter != nil {
		var selected bool
		if line, selected = l.filter(at, line); !selected {
			return
		}
	}
	line = l.redact(line) // redact first, because truncation could split a secret so that it no longer matches
	if len(line) >= l.maxBytes {
		line, l.truncated = line[len(line)-l.maxBytes+1:], true
	}
	var nanos int64
	if !at.IsZero() {
		nanos = at.UnixNano()
	}
	l.lines, l.times = append(l.lines, line), append(l.times, nanos)
	l.size += lineCost(line)
	for l.size > l.maxBytes || l.exceedsMaxLines() {
		l.truncated = l.truncated || !l.exceedsMaxLines()
		l.size -= lineCost(l.lines[0])
		l.lines, l.times = l.lines[1:], l.times[1:]
	}
}

func (l *lineBuffer) reset() { l.lines, l.times, l.size, l.truncated = nil, nil, 0, false }

func (l *lineBuffer) exceedsMaxLines() bool { return l.maxLines > 0 && len(l.lines) > l.maxLines }

// markStartMissing records that the source lacked its first lines. That matters only if they were asked for.
func (l *lineBuffer) markStartMissing() {
	l.truncated = l.truncated || l.maxLines == 0 || len(l.lines) < l.maxLines
}

func (l *lineBuffer) toLogResponse(cursor string) command.Log {
	log := command.Log{Cut: l.truncated, Cursor: cursor}
	if len(l.lines) > 0 {
		text := l.redact(strings.Join(l.lines, "\n")) // redact the joined text too, because a secret can span lines
		log.Text, log.Times = strings.ToValidUTF8(text, "\uFFFD")+"\n", new(l.timesOf(strings.Split(text, "\n")))
	}
	return log
}

// timesOf returns the times of the buffer's lines after redaction. Redacting a secret that spans lines joins
// them, so only the lines before and after the changes can be matched with a time.
func (l *lineBuffer) timesOf(redacted []string) []int64 {
	if len(redacted) == len(l.lines) {
		return l.times
	}
	times := make([]int64, len(redacted))
	for i := range min(len(redacted), len(l.lines)) {
		if times[i] = l.times[i]; redacted[i] != l.lines[i] {
			break
		}
	}
	for i, j := len(redacted)-1, len(l.lines)-1; i >= 0 && j >= 0 && redacted[i] == l.lines[j]; i, j = i-1, j-1 {
		times[i] = l.times[j]
	}
	return times
}
