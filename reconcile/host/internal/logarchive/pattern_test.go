package logarchive

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzCandidatesIncludeEveryMatch(f *testing.F) {
	for _, expression := range []string{"error", "(?i)ERROR|größe", `^a.*z$`, `(ab)+c?`, `x|\d`, `(?i)Ä`, `q{0}r`, `\Q[1]`, "^$", "GR[ÖÄ]", `\ber[q-s]`} {
		f.Add(expression, "an error\nError [1]\nGRÖßE ä\n\nabz")
	}
	f.Fuzz(func(t *testing.T, expression, text string) {
		p, err := Compile(expression)
		if err != nil || !utf8.ValidString(text) || strings.ContainsAny(text, "\u212a\u017f") {
			return
		}
		var got []string
		for line := range p.candidates([]byte(text + "\n")) {
			if parseLine(line); p.mayMatch(line) && p.Matches(string(line)) {
				got = append(got, string(line))
			}
		}
		want := slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return !p.Matches(line) })
		if !slices.Equal(got, want) {
			t.Errorf("matches of %q = %q, want %q", expression, got, want)
		}
	})
}
