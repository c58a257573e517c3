// Package logmerge merges the logs of several containers and services by time.
//
// Times come from each node's own clock, so the order between nodes is only as good as their clocks agree.
//
// A container's times come from its engine; Podman 4.3 reports whole seconds. A service's line has a time if it starts
// with one in RFC 3339 format, alone or as its first logfmt or JSON field. When following, its new lines get the time
// of the log file's last change. A line without a time stays with the one before it. A source without any times comes
// first, and --since shows its last lines if it wrote anything in that period.
//
// When following, lines are held for a second to put them in order. An unreachable node delays the others' lines by at
// most three seconds. The CLI reports it at once if its host is disconnected, or after about ten seconds if it does not
// respond.
package logmerge

import (
	"slices"
	"strings"
	"time"
)

// Line is one line of a container's or service's output.
type Line struct {
	Node     string    `json:"node"`
	Resource string    `json:"resource"`
	Text     string    `json:"text"`          // without the newline
	Time     time.Time `json:"time,omitzero"` // in UTC; zero if the host did not report one
	// Release is the version of the release that created the line's container. Only a search reports it.
	Release int64 `json:"release,omitempty"`
}

// WithReleases sets the release of each line, and returns lines. releases may be nil or short.
func WithReleases(lines []Line, releases *[]int64) []Line {
	if releases != nil {
		for i := range min(len(lines), len(*releases)) {
			lines[i].Release = (*releases)[i]
		}
	}
	return lines
}

// Split returns the lines of a resource's log that node sent. times holds the time of each line in Unix nanoseconds, or 0
// if it is unknown. It may be shorter than the log.
func Split(node, resource, log string, times []int64) []Line {
	var lines []Line
	for text := range strings.Lines(log) {
		line := Line{Node: node, Resource: resource, Text: strings.TrimSuffix(text, "\n")}
		if i := len(lines); i < len(times) && times[i] != 0 {
			line.Time = time.Unix(0, times[i]).UTC()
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
