package logarchive

import (
	"context"
	"time"
)

// Engine reads the logs of existing containers. A tail of 0 selects all lines.
type Engine interface {
	Logs(ctx context.Context, id string, since time.Time, tail int, onLine func(at time.Time, line string)) error
	// CompleteLines omits a last line that has no newline yet.
	CompleteLines(ctx context.Context, id string, tail int, onLine func(at time.Time, line string)) error
}

// Position identifies a line in an engine's log. The zero value is before the first line.
type Position struct {
	Time  time.Time `json:"time,omitzero"`
	Count int       `json:"count,omitempty"` // of the consecutive lines with that time; Podman 4.3 reports whole seconds
}

func (p *Position) advance(at time.Time) {
	if !at.Equal(p.Time) {
		*p = Position{Time: at}
	}
	p.Count++
}

// The tails in which a position is looked for. An engine finds the last lines of a log at once, whereas Docker decodes the whole
// log to find those since a time.
var (
	allTails = []int{16, 1000, 16_000, 0}
	// finalTails bounds the time that a deploy waits for the removal of a container.
	finalTails = []int{1000, 16_000}
)

// resumedRead reads the lines of a container that follow a position.
type resumedRead struct {
	engine       Engine
	id           string
	completeOnly bool
	position     Position // advances before each call of onLine
	lost         Period   // set if the largest tail starts after the position
	onLine       func(at time.Time, line string)
}

func (r *resumedRead) run(ctx context.Context, tails []int) error {
	start, largest := r.position, tails[len(tails)-1]
	if start.Count > 0 {
		for _, tail := range tails {
			if found, err := r.resumeWithin(ctx, tail, tail == largest); err != nil || found {
				return err
			}
		}
	}
	var first time.Time
	var lines, size int
	return r.read(ctx, largest, func(at time.Time, line string) {
		if lines == 0 {
			first = at
		}
		lines += 1 + len(line)/enginePartBytes
		size += len(line) + engineLineOverhead
		if start.Count > 0 || (largest > 0 && lines >= largest) || size >= engineRetainedBytes {
			r.lost = Period{start.Time, first}
		}
		r.position.advance(at)
		r.onLine(at, line)
	})
}

const (
	// enginePartBytes is the size of the parts into which Docker splits a long line. Each counts towards a tail.
	enginePartBytes = 16 << 10
	// Docker does not report that it has rotated a log, but then retains 20 MB of JSON. A log may lack its start if it has
	// half of that when it is first read, which allows for escapes.
	engineRetainedBytes = 10_000_000
	engineLineOverhead  = 70
)

// resumeWithin reads the lines after the position, if that is among the last tail lines. It relies on the order of lines
// and not of times, because stdout and stderr are stamped separately, and a clock can step back.
func (r *resumedRead) resumeWithin(ctx context.Context, tail int, isLargest bool) (found bool, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var current Position
	var tooShort bool
	err := r.read(ctx, tail, func(at time.Time, line string) {
		if current.Count == 0 {
			mayMiscount := at.Equal(r.position.Time) && at.Nanosecond() == 0
			tooShort = !isLargest && (at.After(r.position.Time) || mayMiscount)
		}
		switch current.advance(at); {
		case tooShort:
			cancel()
		case found:
			r.position = current
			r.onLine(at, line)
		default:
			found = at.Equal(r.position.Time) && current.Count == r.position.Count
		}
	})
	if tooShort {
		return false, nil
	}
	return found, err
}

func (r *resumedRead) read(ctx context.Context, tail int, onLine func(time.Time, string)) error {
	if r.completeOnly {
		return r.engine.CompleteLines(ctx, r.id, tail, onLine)
	}
	return r.engine.Logs(ctx, r.id, time.Time{}, tail, onLine)
}
