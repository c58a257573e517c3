// Package subpath compares clean, slash-separated paths. It does not follow links.
package subpath

import (
	"path"
	"strings"
)

// Within reports whether name is dir or below it.
func Within(name, dir string) bool {
	rest, found := strings.CutPrefix(name, strings.TrimSuffix(dir, "/"))
	return found && (rest == "" || rest[0] == '/')
}

// WithinRelative is [Within] for paths that are relative to a root, such as a repository's. "" and "." are the root.
func WithinRelative(name, dir string) bool {
	dir = path.Clean(dir)
	if dir == "." {
		return !Within(name, "..")
	}
	return Within(name, dir)
}
