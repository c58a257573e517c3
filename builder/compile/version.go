package compile

import (
	"fmt"
	"regexp"
	"strings"
)

// parseSingleLineVersion parses the output of a toolchain's version command, which must be exactly one line.
func parseSingleLineVersion(lines []string) (string, error) {
	if len(lines) != 1 || lines[0] == "" {
		return "", fmt.Errorf("unexpected toolchain version output %q", lines)
	}
	return lines[0], nil
}

// joinToolVersions combines one line of output per tool into a string such as "node v20.1.0 npm 10.2.0".
func joinToolVersions(lines []string, names ...string) (string, error) {
	if len(lines) != len(names) {
		return "", fmt.Errorf("unexpected toolchain version output %q", lines)
	}
	var parts []string
	for i, line := range lines {
		// Strip the name and commit that rustc prints around its version.
		line = strings.TrimPrefix(strings.TrimSpace(line), names[i]+" ")
		line, _, _ = strings.Cut(line, " ")
		parts = append(parts, names[i]+" "+line)
	}
	return strings.Join(parts, " "), nil
}

var versionNumber = regexp.MustCompile(`(\d+)(\.\d+)?`)

// Series shortens a version to the part that determines binary compatibility: the major version for Node
// ("22"), and major.minor for other languages ("3.13").
func Series(language, text string) string {
	if m := versionNumber.FindStringSubmatch(text); m != nil && language == Node {
		return m[1]
	}
	return versionNumber.FindString(text)
}
