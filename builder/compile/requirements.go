package compile

import (
	"encoding/binary"
	"iter"
	"path"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/mesh-control/mesh/builder/fault"
)

const remedyPython = "commit uv.lock or poetry.lock, or run pip-compile --generate-hashes"

var pin = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*(\[[^\]]*\])?\s*==\s*[^\s;*]+(\s|$)`)

// checkRequirementsPinned checks that every line of a requirements.txt pins an exact version and a hash. It
// returns a [ReasonNotLocked] error for the first line that does not. It also rejects pip options, which
// would take effect before any hash is checked.
func checkRequirementsPinned(data []byte) error {
	joined, startLine := "", 0
	for number, line := range strings.Split(string(data)+"\n", "\n") {
		line = strings.TrimSuffix(line, "\r")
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

var (
	requirementName  = regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9._-]*)\s*($|[\[(<>=!~;@\s])`)
	nameSeparators   = regexp.MustCompile(`[-_.]+`)
	includeOption    = regexp.MustCompile(`^(-r|-c|--requirement|--constraint)[=\s]*(\S+)`)
	localRequirement = regexp.MustCompile(`^(?:(?:-e|--editable)[=\s]*)?([./][^\s\[;]*)`)
	trailingComment  = regexp.MustCompile(`(^|\s)#.*`)
)

// normalizePackageName normalizes a distribution's name as in PEP 503.
func normalizePackageName(name string) string {
	return nameSeparators.ReplaceAllString(strings.ToLower(name), "-")
}

// unconditionalPackageName returns the package name in a pip requirement line. It returns "" if the
// requirement is conditional, as in `colorama; os_name == "nt"`.
func unconditionalPackageName(requirement string) string {
	if strings.Contains(requirement, ";") {
		return ""
	}
	return requirementPackageName(requirement)
}

func requirementPackageName(requirement string) string {
	if m := requirementName.FindStringSubmatch(strings.TrimSpace(requirement)); m != nil && !strings.HasSuffix(m[1], ".whl") {
		return normalizePackageName(m[1])
	}
	return ""
}

// readRequirements returns the lines of a pip requirements file, following -r includes. It fails if a line
// refers to a local path that does not exist. dir is pip's working directory, against which local package
// paths are resolved.
func readRequirements(tree sourceFiles, dir, file string, seen map[string]bool) ([]string, error) {
	if seen[file] {
		return nil, nil
	}
	seen[file] = true
	data, err := tree.read(file)
	if err != nil {
		return nil, err
	}
	var all []string
	for line := range logicalLines(data) {
		include, local := includeOption.FindStringSubmatch(line), localRequirement.FindStringSubmatch(line)
		target := ""
		if include != nil && !strings.Contains(include[2], "://") {
			target = resolvePath(path.Dir(file), include[2])
		} else if local != nil {
			target = resolvePath(dir, local[1])
		}
		if !tree.hasFileOrDir(target) {
			return nil, missingInputError(target, "commit it, or "+remedyInputs, "%s: %q names a path that is not among the bundle's files", file, line)
		}
		all = append(all, line)
		if include != nil && strings.Contains(include[1], "-r") {
			included, err := readRequirements(tree, dir, target, seen)
			if err != nil {
				return nil, err
			}
			all = append(all, included...)
		}
	}
	return all, nil
}

// logicalLines yields the non-empty lines of a requirements file, with backslash continuations joined and
// comments removed.
func logicalLines(data []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		whole := ""
		for line := range strings.SplitSeq(decodeUTF8OrUTF16(data)+"\n", "\n") {
			line, continued := strings.CutSuffix(strings.TrimSpace(trailingComment.ReplaceAllString(line, "")), `\`)
			if whole += line; continued {
				continue
			}
			if whole != "" && !yield(whole) {
				return
			}
			whole = ""
		}
	}
}

// decodeUTF8OrUTF16 decodes a requirements file. It supports UTF-16 because `pip freeze >` writes that in
// PowerShell.
func decodeUTF8OrUTF16(data []byte) string {
	if !strings.HasPrefix(string(data), "\xff\xfe") {
		return string(data)
	}
	var units []uint16
	for rest := data[2:]; len(rest) >= 2; rest = rest[2:] {
		units = append(units, binary.LittleEndian.Uint16(rest))
	}
	return string(utf16.Decode(units))
}
