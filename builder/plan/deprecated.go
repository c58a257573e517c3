package plan

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
)

// CheckTrigger validates a base image's ONBUILD instruction by the rules of [ParseDockerfile].
//
// Deprecated: the builder now checks BuildKit's build graph, which already includes ONBUILD instructions.
func CheckTrigger(text string) error {
	_, err := ParseDockerfile([]byte("FROM scratch\n"+text), nil, "")
	return err
}

// Rewrite returns the Dockerfile with its images renamed and a label on every stage.
//
// Deprecated: the builder no longer rewrites Dockerfiles.
func (d *Dockerfile) Rewrite(names map[string]string, label string) []byte {
	lines := strings.SplitAfter(string(d.text), "\n")
	replace := func(at []parser.Range, text string) {
		clear(lines[startLineNumber(at):at[len(at)-1].End.Line])
		lines[startLineNumber(at)-1] = text + "\n"
	}
	for _, s := range d.stages {
		from := "FROM " + cmp.Or(names[s.BaseName], s.BaseName)
		if s.Name != "" {
			from += " AS " + s.Name
		}
		replace(s.Location, from+"\nLABEL "+label)
		for _, command := range s.Commands {
			if c, ok := command.(*instructions.CopyCommand); ok && names[c.From] != "" {
				replace(c.Location(), fromFlag.ReplaceAllLiteralString(c.String(), " --from="+names[c.From]))
			}
		}
	}
	return []byte(strings.Join(lines, ""))
}

var fromFlag = regexp.MustCompile(`\s--from=\S+`)
