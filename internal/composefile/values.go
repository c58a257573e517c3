package composefile

import (
	"iter"
	"maps"
	"math"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// sorted iterates over a map in key order, so that the output is reproducible.
func sorted[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}

func appendNew[T comparable](list []T, values ...T) []T {
	for _, value := range values {
		if !slices.Contains(list, value) {
			list = append(list, value)
		}
	}
	return list
}

func mapStrings(list []string, convert func(string) string) []string {
	var out []string
	for _, text := range list {
		out = append(out, convert(text))
	}
	return out
}

// escapeReferences escapes "${", which a module would read as a reference.
func escapeReferences(list []string) []string { return mapStrings(list, schema.Escape) }

// containerPath converts a path in a container to the form that the schema accepts.
func containerPath(name string) string { return schema.Escape(path.Join("/", name)) }

// roundUpSeconds rounds a duration up to at least one second, since 0 selects a module's default.
func roundUpSeconds(d *types.Duration, unset int) int {
	if d == nil {
		return unset
	}
	return max(1, int(math.Ceil(time.Duration(*d).Seconds())))
}

var plainWord = regexp.MustCompile(`^[\w./-]+$`)

// shellWord quotes a word for a command that the user will paste.
func shellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
