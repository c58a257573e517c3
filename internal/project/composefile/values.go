package composefile

import (
	"iter"
	"maps"
	"math"
	"path"
	"regexp"
	"slices"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/internal/shellword"
	"github.com/mesh-control/mesh/schema"
)

// sortedByKey iterates over a map in key order, so that the output is reproducible.
func sortedByKey[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}

func appendUnique[T comparable](list []T, values ...T) []T {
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

// escapeReferences escapes "${" in each string, because in module.json it starts a reference such as
// ${secret.NAME}.
func escapeReferences(list []string) []string { return mapStrings(list, schema.Escape) }

// escapedAbsolutePath makes a path inside a container absolute and clean, and escapes "${", as module.json
// requires.
func escapedAbsolutePath(name string) string { return schema.Escape(path.Join("/", name)) }

// roundUpSeconds rounds d up to whole seconds, or returns fallback if d is nil. It rounds 0 up to 1, because
// 0 in module.json means the default.
func roundUpSeconds(d *types.Duration, fallback int) int {
	if d == nil {
		return fallback
	}
	return max(1, int(math.Ceil(time.Duration(*d).Seconds())))
}

var plainWord = regexp.MustCompile(`^[\w./-]+$`)

// shellQuote quotes a word for a command that the user will paste.
func shellQuote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return shellword.Quote(word)
}
