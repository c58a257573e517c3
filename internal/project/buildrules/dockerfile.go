package buildrules

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// JSONWords formats the arguments of a Dockerfile's instruction as a JSON array.
func JSONWords(words []string) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // keep characters such as & readable
	_ = encoder.Encode(words)    // writes strings to memory
	return strings.TrimSpace(text.String())
}

var literalPath = regexp.MustCompile(`^[\w.@][\w.@+/-]*$`)

// maxCopiedPaths limits the sources of one COPY, each of which is an action for BuildKit.
const maxCopiedPaths = 200

// CanCopyByName reports whether one COPY instruction can list the paths, without quotes.
func CanCopyByName(paths []string) bool {
	return len(paths) <= maxCopiedPaths && !slices.ContainsFunc(paths, func(name string) bool { return !literalPath.MatchString(name) })
}
