package schema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Kinds of [OwnedPath] for secrets and for consumers' credentials. Other paths use a resource type, such as
// "file", as their kind.
const (
	PathSecret = "secret"
	PathGrants = "grants"
)

// OwnedPath is a path that Mesh manages on a node: a directory, file, unpacked archive, secret, or the
// credentials delivered to a provider. Owner is the name of the resource, secret or provision that the path
// belongs to, for use in error messages.
type OwnedPath struct {
	Path  string
	Kind  string
	Owner string
}

// PathConflict describes two [OwnedPath] values that cannot coexist. First and Second are indexes into the
// slice passed to [PathConflicts]; the error should be reported at Second.
type PathConflict struct {
	First, Second int
	Message       string
}

// PathConflicts finds paths that are declared twice, are below a file, or are inside an unpacked archive. An
// archive cannot contain other resources, because it is replaced as a whole. Paths with unexpanded ${…}
// references are not checked.
//
// One duplicate is allowed: a provider may also declare its grants directory as a directory resource, to set
// the mode and owner.
func PathConflicts(paths []OwnedPath) []PathConflict {
	order := make([]int, 0, len(paths))
	for i, p := range paths {
		if !strings.Contains(p.Path, "${") {
			order = append(order, i)
		}
	}
	// Sorting "/" before all other characters puts a path's descendants directly after it.
	slices.SortStableFunc(order, func(a, b int) int { return comparePathsBySegment(paths[a].Path, paths[b].Path) })
	var conflicts []PathConflict
	var outer []int // ancestors of the current path, outermost first
	for _, i := range order {
		for len(outer) > 0 && !isWithin(paths[i].Path, paths[outer[len(outer)-1]].Path) {
			outer = outer[:len(outer)-1]
		}
		for _, o := range outer {
			if message := describePathConflict(paths[o], paths[i]); message != "" {
				// Report the conflict at the entry that was declared later.
				conflicts = append(conflicts, PathConflict{min(o, i), max(o, i), message})
				break
			}
		}
		outer = append(outer, i)
	}
	slices.SortFunc(conflicts, func(a, b PathConflict) int {
		return cmp.Or(cmp.Compare(a.Second, b.Second), cmp.Compare(a.First, b.First))
	})
	return conflicts
}

// describePathConflict explains why two equal or nested paths cannot coexist. It returns "" if they can.
func describePathConflict(outer, inner OwnedPath) string {
	switch {
	case outer.Path == inner.Path:
		if outer.Kind != inner.Kind && min(outer.Kind, inner.Kind) == TypeDirectory && max(outer.Kind, inner.Kind) == PathGrants {
			return ""
		}
		return fmt.Sprintf("%s has two owners, %s and %s; a path can have only one", truncate(inner.Path), outer.Owner, inner.Owner)
	case outer.Kind == TypeArchive:
		return fmt.Sprintf("%s (%s) is inside %s, which %s replaces as a whole; move it outside the archive",
			truncate(inner.Path), inner.Owner, truncate(outer.Path), outer.Owner)
	case outer.Kind == TypeFile, outer.Kind == PathSecret:
		return fmt.Sprintf("%s (%s) is below %s, which is a file (%s)", truncate(inner.Path), inner.Owner, truncate(outer.Path), outer.Owner)
	}
	return ""
}

// isWithin reports whether path is dir or a descendant of it.
func isWithin(path, dir string) bool {
	return path == dir || dir == "/" || (strings.HasPrefix(path, dir) && path[len(dir)] == '/')
}

func comparePathsBySegment(a, b string) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			switch {
			case a[i] == '/':
				return -1
			case b[i] == '/':
				return 1
			}
			return cmp.Compare(a[i], b[i])
		}
	}
	return cmp.Compare(len(a), len(b))
}
