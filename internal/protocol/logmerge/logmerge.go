// Package logmerge merges the logs of several containers and services by time.
//
// Times come from each node's own clock, so the order between nodes is only as good as their clocks agree.
package logmerge

import (
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
)

// Line is one line of a container's or service's output.
type Line struct {
	Node     string    `json:"node"`
	Resource string    `json:"resource"`
	Text     string    `json:"text"`          // without the newline
	Time     time.Time `json:"time,omitzero"` // in UTC; zero if the host did not report one
}

// Split returns the lines of a log that node sent.
func Split(node string, log command.Log) []Line {
	var lines []Line
	for text := range strings.Lines(log.Text) {
		line := Line{Node: node, Resource: log.Resource, Text: strings.TrimSuffix(text, "\n")}
		if i := len(lines); i < len(log.LineTimes()) && log.LineTimes()[i] != 0 {
			line.Time = time.Unix(0, log.LineTimes()[i]).UTC()
		}
		lines = append(lines, line)
	}
	return lines
}

// Merge interleaves logs by time, oldest first. The lines of one log always keep their order, even if its clock
// stepped back. A line without a time stays with the line before it, so a log without any times comes first.
// Ties go to the earlier argument.
func Merge(logs ...[]Line) []Line {
	var all []sortableLine
	for _, log := range logs {
		var latest time.Time
		for _, line := range log {
			if line.Time.After(latest) {
				latest = line.Time
			}
			all = append(all, sortableLine{line, latest})
		}
	}
	slices.SortStableFunc(all, func(a, b sortableLine) int { return a.key.Compare(b.key) })
	merged := make([]Line, len(all))
	for i, line := range all {
		merged[i] = line.Line
	}
	return merged
}

// sortableLine is a line with a sort key that never decreases within its log.
type sortableLine struct {
	Line
	key time.Time
}
