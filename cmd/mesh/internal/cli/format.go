package cli

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
)

// PrintTable prints aligned rows under a heading, or emptyMessage if there are no rows.
func PrintTable(w io.Writer, emptyMessage string, heading []string, rows [][]string) {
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

// ShortID abbreviates a digest, commit or build ID for display.
func ShortID(digest string) string {
	return OrDash(api.Short(digest))
}

// OrDash returns text, or "-" if it is empty.
func OrDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// TimeAgo formats the time since at, or "never" for the zero time.
func TimeAgo(at time.Time) string {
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

// TimeAgoOrDash is like TimeAgo, but returns "-" for the zero time.
func TimeAgoOrDash(at time.Time) string {
	if at.IsZero() {
		return "-"
	}
	return TimeAgo(at)
}

// FormatElapsed formats the time between from and to, or "-" if either is zero.
func FormatElapsed(from, to time.Time) string {
	if from.IsZero() || to.IsZero() {
		return "-"
	}
	return to.Sub(from).Round(100 * time.Millisecond).String()
}

// JoinReasons formats the messages of reasons for a table cell.
func JoinReasons(all []api.Reason) string {
	texts := make([]string, len(all))
	for i, reason := range all {
		texts[i] = ShortHashes(reason.Message)
	}
	return OrDash(strings.Join(texts, "; "))
}

// FirstLine returns the first line of text, with hashes abbreviated.
func FirstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return ShortHashes(line)
}

// FormatRepositoryAndPath formats a repository URL and module path as the arguments of `mesh build URL PATH`.
func FormatRepositoryAndPath(repository, path string) string {
	if upload.ModuleOf(repository) != "" {
		return "snapshot " + repository
	}
	if path == "" {
		return repository
	}
	return repository + " " + path
}

var hashPattern = regexp.MustCompile(`\b([0-9a-f]{12})(?:[0-9a-f]{20}|[0-9a-f]{28}|[0-9a-f]{52})\b`)

// ShortHashes abbreviates the build IDs, commits and digests in text. JSON output keeps them in full.
func ShortHashes(text string) string { return hashPattern.ReplaceAllString(text, "$1") }

// ShortCommit abbreviates a commit's hash or, if it is a snapshot, that of its checkout.
func ShortCommit(hash string, description api.Commit) string {
	if description.Head != "" {
		return description.Label()
	}
	return ShortID(hash)
}

// DescribeCommit formats a commit's hash, subject, author and age.
func DescribeCommit(c api.Commit) string {
	text := strings.TrimSpace(ShortCommit(c.Hash, c) + " " + c.Subject)
	if c.Author != "" {
		text += " (" + c.Author + ", " + TimeAgo(c.At) + ")"
	}
	return text
}

// FormatLabels formats labels as sorted, space-separated LABEL=VALUE pairs.
func FormatLabels(labels map[string]string) string {
	words := make([]string, 0, len(labels))
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		words = append(words, key+"="+labels[key])
	}
	return strings.Join(words, " ")
}

// FormatBinaryBytes formats a size in powers of 1024, the units that --memory and --disk accept.
func FormatBinaryBytes(bytes int64) string { return units.BytesSize(float64(bytes)) }

// FormatCores formats millicores as a number of cores.
func FormatCores(millicores int64) string {
	return strconv.FormatFloat(float64(millicores)/1000, 'g', 4, 64)
}

// PrintOutput prints an application's output, indented and marked.
func PrintOutput(w io.Writer, output string) {
	for line := range strings.Lines(output) {
		fmt.Fprintln(w, "    | "+strings.TrimSuffix(line, "\n"))
	}
}

// Collect returns a name for each item.
func Collect[T any](items []T, name func(T) string) []string {
	names := make([]string, len(items))
	for i, item := range items {
		names[i] = name(item)
	}
	return names
}

// Pluralize formats a count with its noun, such as "1 node" or "2 nodes".
func Pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// FormatBytes formats a size in decimal units.
func FormatBytes(bytes int64) string {
	return units.HumanSize(float64(bytes))
}
