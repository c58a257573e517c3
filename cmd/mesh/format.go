package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
)

// printTable prints aligned rows under a heading, or emptyMessage if there are no rows.
func printTable(w io.Writer, emptyMessage string, heading []string, rows [][]string) {
	if len(rows) == 0 {
		fmt.Fprintln(w, emptyMessage)
		return
	}
	tw := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	fmt.Fprintln(tw, strings.Join(heading, "\t"))
	for _, row := range rows {
		for _, line := range splitRowLines(row) {
			fmt.Fprintln(tw, strings.Join(line, "\t"))
		}
	}
	tw.Flush()
}

// splitRowLines splits a row with multi-line cells into one row per line. It replaces tabs, which would start
// a new column.
func splitRowLines(row []string) [][]string {
	var out [][]string
	for column, cell := range row {
		for i, line := range strings.Split(strings.TrimSpace(cell), "\n") {
			if i == len(out) {
				out = append(out, make([]string, len(row)))
			}
			out[i][column] = strings.ReplaceAll(line, "\t", "  ")
		}
	}
	return out
}

// shortID abbreviates a digest, commit or build ID for display.
func shortID(digest string) string {
	return orDash(api.Short(digest))
}

func orDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

func timeAgo(at time.Time) string {
	if at.IsZero() {
		return "never"
	}
	passed := clock.Now().Sub(at).Round(time.Second)
	switch {
	case passed < 0:
		return "now"
	case passed < time.Minute:
		return fmt.Sprintf("%ds ago", int(passed.Seconds()))
	case passed < time.Hour:
		return fmt.Sprintf("%dm ago", int(passed.Minutes()))
	case passed < 48*time.Hour:
		return fmt.Sprintf("%dh ago", int(passed.Hours()))
	default:
		return fmt.Sprintf("%dd ago", int(passed.Hours()/24))
	}
}

// timeAgoOrDash is like timeAgo, but returns "-" for the zero time.
func timeAgoOrDash(at time.Time) string {
	if at.IsZero() {
		return "-"
	}
	return timeAgo(at)
}

func formatElapsed(from, to time.Time) string {
	if from.IsZero() || to.IsZero() {
		return "-"
	}
	return to.Sub(from).Round(100 * time.Millisecond).String()
}

func joinReasons(all []api.Reason) string {
	texts := make([]string, len(all))
	for i, reason := range all {
		texts[i] = shortHashes(reason.Message)
	}
	return orDash(strings.Join(texts, "; "))
}

// firstLine returns the first line of text, with hashes abbreviated.
func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return shortHashes(line)
}

// formatRepositoryAndPath formats a repository URL and module path as the arguments of `mesh build URL PATH`.
func formatRepositoryAndPath(repository, path string) string {
	if upload.ModuleOf(repository) != "" {
		return "snapshot " + repository
	}
	if path == "" {
		return repository
	}
	return repository + " " + path
}

var hashPattern = regexp.MustCompile(`\b([0-9a-f]{12})(?:[0-9a-f]{20}|[0-9a-f]{28}|[0-9a-f]{52})\b`)

// shortHashes abbreviates the build IDs, commits and digests in text. JSON output keeps them in full.
func shortHashes(text string) string { return hashPattern.ReplaceAllString(text, "$1") }
