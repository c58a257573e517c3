package buildrules_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

func TestCutComment(t *testing.T) {
	for name, c := range map[string]struct{ command, comment string }{
		"plain":         {"work", " \t# it's mail"},
		"in a word":     {"work a#b $#", ""},
		"single quotes": {`work ' #a\'`, " # b"},
		"double quotes": {`work "\" #a"`, " #b"},
		"escaped space": {`work a\ #b`, ""},
		"default value": {"work ${A:- #a}", " # b"},
		"nested quotes": {`work "$(echo " #a")"`, ""},
		"two lines":     {"warm # a\nwork", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := buildrules.CutComment(c.command + c.comment); got != c.command {
				t.Errorf("command = %q, want %q", got, c.command)
			}
		})
	}
}

func FuzzCutCommentRemovesOnlyAComment(f *testing.F) {
	f.Add(`a "b #" \ # ${c} # d`)
	f.Fuzz(func(t *testing.T, command string) {
		removed, isPrefix := strings.CutPrefix(command, buildrules.CutComment(command))
		if !isPrefix || (removed != "" && !strings.HasPrefix(strings.TrimSpace(removed), "#")) {
			t.Errorf("removed %q from %q, want a comment or nothing", removed, command)
		}
	})
}
