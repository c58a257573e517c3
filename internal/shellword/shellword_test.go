package shellword

import (
	"os/exec"
	"testing"
)

func TestShellReadsQuotedTextAsOneWord(t *testing.T) {
	for _, text := range []string{"", "two words", "''", "two\nlines", `it's "$HOME" $(echo run) \n *`} {
		got, err := exec.Command("sh", "-c", "set -- "+Quote(text)+`; printf %s "$# $1"`).Output()
		if want := "1 " + text; err != nil || string(got) != want {
			t.Errorf("count and word = %q, %v; want %q", got, err, want)
		}
	}
}
