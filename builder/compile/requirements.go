package compile

import (
	"cmp"
	"iter"
	"path"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/textfile"
)

const remedyPython = "commit uv.lock or poetry.lock, or run pip-compile --generate-hashes"

var pin = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*(\[[^\]]*\])?\s*==\s*[^\s;*]+(\s|$)`)

// checkRequirementsPinned checks that every line of a requirements.txt pins an exact version and a hash. It
// returns a [ReasonNotLocked] error for the first line that does not. It also rejects pip options, which
// would take effect before any hash is checked.
func checkRequirementsPinned(data []byte) error {
	joined, startLine := "", 0
	for number, line := range strings.Split(textfile.Decode(data)+"\n", "\n") {
		comment := strings.HasPrefix(strings.TrimSpace(line), "#")
		encoding := encodingName.FindStringSubmatch(line)
		if strings.ContainsFunc(line, isPossibleLineBreak) || (comment && number < 2 && encoding != nil && !strings.EqualFold(encoding[1], "utf-8")) {
			return notPinnedError(number, line)
		}
		if joined == "" {
			startLine = number
		}
		if !comment {
			joined += strings.TrimRight(line, `\`)
			if strings.HasSuffix(line, `\`) {
				continue
			}
		}
		if joined = strings.TrimSpace(joined); joined != "" && (!pin.MatchString(joined) || !strings.Contains(joined, "--hash")) {
			return notPinnedError(startLine, joined)
		}
		joined = ""
	}
	return nil
}

func notPinnedError(number int, line string) error {
	return fault.Failed(ReasonNotLocked, remedyPython, "%s:%d: %q is not an exact version with a hash", requirements, number+1, line)
}

// isPossibleLineBreak reports whether pip might treat r as a line break. Such a character could hide a second
// requirement from checkRequirementsPinned.
func isPossibleLineBreak(r rune) bool {
	return (r != '\t' && unicode.IsControl(r)) || r == '\u2028' || r == '\u2029' || r == utf8.RuneError
}

// encodingName matches a comment that makes pip decode the file with another encoding.
var encodingName = regexp.MustCompile(`coding[:=]\s*([-\w.]+)`)

// unconditionalPackageName returns the package name in a pip requirement line. It returns "" if the
// requirement is conditional, as in `colorama; os_name == "nt"`.
func unconditionalPackageName(requirement string) string {
	if r := format.ParseRequirement(requirement); !r.Conditional {
		return r.Name
	}
	return ""
}

func requirementPackageName(requirement string) string {
	return format.ParseRequirement(requirement).Name
}

// readRequirements returns the lines of a pip requirements file, following -r includes.
// It fails if a line refers to a local path that does not exist. dir is pip's working directory, against which local package
// paths are resolved.
func readRequirements(tree sourceFiles, dir, file string) (lines []string, _ error) {
	all, err := format.ReadRequirements(file, func(name string) (string, error) {
		data, err := tree.read(name)
		return textfile.Decode(data), err
	})
	if err != nil {
		return nil, err
	}
	for _, r := range all {
		target := ""
		if named := cmp.Or(r.Include, r.Constraint); named != "" {
			target = resolvePath(path.Dir(r.File), named)
		} else if r.Path != "" {
			target = resolvePath(dir, r.Path)
		}
		if !tree.hasFileOrDir(target) {
			return nil, missingInputError(target, "commit it, or "+remedyInputs, "%s: %q names a path that is not among the bundle's files", r.File, r.Text)
		}
		lines = append(lines, r.Text)
	}
	return lines, nil
}

// logicalLines yields the text of each requirement and option in a requirements file.
func logicalLines(data []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, r := range format.ParseRequirements(textfile.Decode(data)) {
			if !yield(r.Text) {
				return
			}
		}
	}
}
