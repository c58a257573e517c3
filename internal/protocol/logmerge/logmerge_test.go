package logmerge_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/logmerge"
)

// lines returns a log with one line for each letter.
func lines(letters string, times ...int64) []logmerge.Line {
	return logmerge.Split("n1", "", strings.Join(strings.Split(letters, ""), "\n")+"\n", times)
}

func letters(lines []logmerge.Line) (all string) {
	for _, line := range lines {
		all += line.Text
	}
	return all
}

func TestMerge(t *testing.T) {
	for _, test := range []struct {
		name string
		a, b []logmerge.Line
		want string
	}{
		{"interleaves by time", lines("abc", 1, 4, 5), lines("XYZ", 2, 3, 6), "aXYbcZ"},
		{"ties go to the first log", lines("ab", 1, 1), lines("XY", 1, 1), "abXY"},
		{"a clock that steps back", lines("abc", 5, 1, 7), lines("XY", 2, 6), "XabYc"},
		{"a stack trace stays together", lines("abcd", 2, 0, 0, 9), lines("XY", 1, 3), "XabcYd"},
		{"an older host sends no times", lines("ab", 1, 2), lines("XY"), "XYab"},
		{"fewer times than lines", lines("abc", 2), lines("XY", 1, 3, 4, 5), "XabcY"},
		{"an empty log", nil, lines("XY", 1, 2), "XY"},
	} {
		if got := letters(logmerge.Merge(test.a, test.b)); got != test.want {
			t.Errorf("%s: merged = %q, want %q", test.name, got, test.want)
		}
	}
}
