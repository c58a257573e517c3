package termtext

import (
	"regexp"
	"testing"
)

func FuzzStripAgreesWithRegexp(f *testing.F) {
	for _, seed := range []string{"plain [0m", "\x1b[1;31merror\x1b[0m: é", "\x1b[38:5:9ma\x1b(B\x1b[m", "\x1b[?25l\x1b[K", "\x1b\x1b[m\x1b[3\nm\x1b[3"} {
		f.Add(seed)
	}
	sequence := regexp.MustCompile(`\x1b(\[[0-?]*[A-Za-z]|\(B)`)
	f.Fuzz(func(t *testing.T, text string) {
		if got, want := Strip(text), sequence.ReplaceAllString(text, ""); got != want {
			t.Errorf("Strip(%q) = %q, want %q", text, got, want)
		}
	})
}
