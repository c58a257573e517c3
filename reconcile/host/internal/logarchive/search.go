package logarchive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/termtext"
)

// Redacted replaces a secret in a line.
const Redacted = "[redacted]"

// Query selects the newest lines of one resource.
type Query struct {
	Resource string
	Period
	Pattern  *Pattern    // nil selects every line
	Existing []Container // the resource's containers that the engine still has
	MaxLines int         // 0 means no limit
	MaxBytes int
}

// Line is a redacted line, without its newline.
type Line struct {
	Time      time.Time
	Text      string
	Container *Container
}

// Result is the result of a search. It reports missing lines only if the query could have returned them.
type Result struct {
	Lines     []Line              // oldest first
	Cut       bool                // earlier lines did not fit MaxBytes
	Dropped   time.Time           // the newest line that a limit has deleted, or zero
	Lost      Period              // covers the lines that were not copied, or are damaged; To is zero if there are none
	Positions map[string]Position // by container ID, the last line in the engine
}

type search struct {
	Query
	Result
	config Config
	floor  time.Time // once a limit is reached, the time of the oldest line within it
	losses []Period
	buffer []byte
}

type containerSegment struct {
	segment
	container *Container
}

// Search returns the newest lines that match. It holds one segment in memory at a time. If the engine fails, it returns the
// stored lines as well as the error.
func (a *Archive) Search(ctx context.Context, q Query) (_ Result, err error) {
	m := a.moduleOf(q.Resource)
	s := search{Query: q, config: a.config, Positions: map[string]Position{}}
	segments := s.readIndexes(m)
	for _, c := range q.Existing {
		err = errors.Join(err, s.searchEngine(ctx, &c))
	}
	for _, candidate := range segments {
		if ctx.Err() != nil || candidate.To.Before(s.floor) {
			break
		}
		if candidate.overlaps(q.Period) {
			s.searchSegment(m.segmentFile(candidate.container.ID, candidate.segment), candidate)
		}
	}
	if s.floor.After(q.From) {
		q.From = s.floor
	}
	if s.Dropped.Before(q.From) {
		s.Dropped = time.Time{}
	}
	for _, loss := range s.losses {
		if !loss.To.IsZero() && loss.overlaps(q.Period) {
			s.Lost.include(loss)
		}
	}
	return s.Result, errors.Join(err, ctx.Err())
}

// readIndexes returns the resource's segments, newest first, and notes the positions that they end at.
func (s *search) readIndexes(m *moduleLogs) (segments []containerSegment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s.Dropped = m.dropped[s.Resource]
	for id, log := range m.logs {
		if log.Resource != s.Resource {
			continue
		}
		s.Positions[id], s.losses = log.Position, append(s.losses, log.Lost)
		for _, stored := range slices.Backward(log.Segments) {
			segments = append(segments, containerSegment{stored, &log.Container})
		}
	}
	slices.SortStableFunc(segments, func(a, b containerSegment) int {
		return cmp.Or(b.To.Compare(a.To), cmp.Compare(b.container.Generation, a.container.Generation))
	})
	return segments
}

// searchEngine searches the lines that have not been copied yet.
func (s *search) searchEngine(ctx context.Context, c *Container) error {
	var added int
	read := resumedRead{engine: s.config.Engine, id: c.ID, position: s.Positions[c.ID], onLine: func(at time.Time, text string) {
		if text = s.config.cleanLine(s.Resource, text); !s.Contains(at) || !s.Pattern.Matches(text) {
			return
		}
		s.Lines = append(s.Lines, Line{at, text, c})
		if added += len(text) + stampBytes; added > s.MaxBytes {
			s.applyLimits()
			added = 0
		}
	}}
	err := read.run(ctx, allTails)
	s.Positions[c.ID], s.losses = read.position, append(s.losses, read.lost)
	s.applyLimits()
	return err
}

func (s *search) searchSegment(name string, stored containerSegment) {
	data := s.readSegment(name, stored.Size)
	// Segments are not synced, so a power failure can leave one short, or with a hole.
	damaged := int64(len(data)) < stored.Size || bytes.Contains(data, make([]byte, stampBytes))
	var found []Line
	for raw := range s.Pattern.candidates(data[:bytes.LastIndexByte(data, '\n')+1]) {
		if !s.Pattern.mayMatch(raw[min(len(raw), stampBytes):]) {
			continue
		}
		at, text, valid := parseLine(raw)
		if damaged = damaged || !valid; !valid || !s.Contains(at) {
			continue
		}
		if text, matches := s.matchStored(text); matches {
			found = append(found, Line{at, text, stored.container})
		}
	}
	if damaged {
		s.losses = append(s.losses, stored.Period)
	}
	if len(found) > 0 {
		s.Lines = slices.Concat(found, s.Lines)
		s.applyLimits()
	}
}

// readSegment returns as much of a segment as it can read, in a buffer that the next call reuses.
func (s *search) readSegment(name string, size int64) []byte {
	f, err := os.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	s.buffer = slices.Grow(s.buffer[:0], int(size))[:size]
	n, _ := io.ReadFull(f, s.buffer)
	return s.buffer[:n]
}

func parseLine(raw []byte) (at time.Time, text string, valid bool) {
	if len(raw) < stampBytes {
		return at, "", false
	}
	nanos, err := strconv.ParseInt(string(raw[:stampBytes-1]), 10, 64)
	return time.Unix(0, nanos), string(raw[stampBytes:]), err == nil
}

// matchStored redacts a line again, because a value may have become secret since it was stored. Such a line was selected by
// its stored text, so it must match outside the redacted parts. Otherwise "GUESS|redacted" would confirm a guess.
func (s *search) matchStored(stored string) (text string, matches bool) {
	text = s.config.Redact(s.Resource, stored)
	if s.Pattern == nil || text == stored {
		return text, s.Pattern.Matches(text)
	}
	visible := strings.Split(text, Redacted) // after a stray escape, the marker's "[r" would pass for a sequence
	for i, part := range visible {
		visible[i] = termtext.Strip(part)
	}
	masked := strings.Join(visible, strings.Repeat("\n", len(Redacted)))
	return text, slices.ContainsFunc(s.Pattern.expression.FindAllStringIndex(strings.Join(visible, Redacted), -1), func(match []int) bool {
		return !strings.Contains(masked[match[0]:match[1]], "\n")
	})
}

// applyLimits sorts the lines, and drops the oldest ones that exceed a limit. The newest line stays regardless of its size.
func (s *search) applyLimits() {
	slices.SortStableFunc(s.Lines, func(a, b Line) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Container.Generation, b.Container.Generation))
	})
	size := 0
	for i, line := range slices.Backward(s.Lines) {
		kept := len(s.Lines) - 1 - i
		size += max(len(line.Text)+1, stampBytes)
		if kept > 0 && (kept == s.MaxLines || size > s.MaxBytes) {
			s.Lines = slices.Delete(s.Lines, 0, i+1)
			s.Cut, s.floor = kept != s.MaxLines, s.Lines[0].Time
			return
		}
	}
}
