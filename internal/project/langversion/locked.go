package langversion

import (
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// The versions for a project whose packages were locked before the default was released. Packages with native code seldom install
// on a language that is newer than they are.
const (
	establishedNode = "24"
	establishedRuby = "3.4"
	// EstablishedPython also suits pinned requirements, which do not show their age.
	EstablishedPython = "3.13"
)

var (
	lockedNodeRange = regexp.MustCompile(`engines"?: *\{[^}]*?\bnode"?: *['"]?([^'",}\n]+)`)
	lockedBundler   = regexp.MustCompile(`BUNDLED WITH\s+(\d+\.\d+)`)
)

// ForLockFiles returns the version that suits a new module's lock files, or "" if they show nothing. Only a launch uses it, so
// that a changed lock file never moves a module to another version.
func ForLockFiles(language string, read func(name string) string) string {
	switch language {
	case buildrules.Node:
		return nodeForLock(read("package-lock.json") + read("npm-shrinkwrap.json") + read("pnpm-lock.yaml"))
	case buildrules.Python:
		return pythonForLock(read("uv.lock") + read("poetry.lock"))
	case Ruby:
		return rubyForLock(read("Gemfile.lock"))
	}
	return ""
}

func nodeForLock(lock string) string {
	for _, m := range lockedNodeRange.FindAllStringSubmatch(lock, -1) {
		locked := Declared{ranges: []versionRange{parseRanges(buildrules.Node, m[1])}}
		if locked.Allows(establishedNode) && !locked.Allows(Default(buildrules.Node)) {
			return establishedNode
		}
	}
	return ""
}

// pythonForLock reads the names of the locked wheels, which have a tag such as cp313 if they contain native code.
func pythonForLock(lock string) string {
	if lock == "" {
		return ""
	}
	newest := Default(buildrules.Python)
	if !strings.Contains(lock, "-cp3") || strings.Contains(lock, "-cp"+strings.ReplaceAll(newest, ".", "")+"-") {
		return newest
	}
	return EstablishedPython
}

// rubyForLock uses the version of Bundler, which from 4.0 is that of the Ruby that includes it.
func rubyForLock(lock string) string {
	switch m := lockedBundler.FindStringSubmatch(lock); {
	case m == nil:
		return ""
	case IsOlder(m[1], "4.0"):
		return establishedRuby
	case IsOlder(m[1], Default(Ruby)):
		return m[1]
	}
	return ""
}
