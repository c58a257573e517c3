package buildrules

import (
	"cmp"
	"regexp"
	"strings"
)

var (
	exactVersion    = regexp.MustCompile(`^\d+\.\d+\.\d+[\w.-]*$`)
	versionRange    = regexp.MustCompile(`^[\d^~<>=][\w.^~<>=|* -]*$`)
	pnpmLockVersion = regexp.MustCompile(`(?m)^lockfileVersion:\s*['"]?(\d+)`)
	lockedPnpm      = regexp.MustCompile(`(?m)^ +pnpm:\s+specifier:.*\s+version: (\d+\.\d+\.\d+[\w.-]*)`)
)

// IsExactVersion reports whether text is one version of an npm package, and not a range or an address.
func IsExactVersion(text string) bool { return exactVersion.MatchString(text) }

// PnpmVersion returns the version or range of pnpm that installs a project. declared is the one in package.json, and preferred is for
// a project that shows no need for another.
func PnpmVersion(declared, lock, preferred string) string {
	if IsExactVersion(declared) {
		return declared
	}
	// From pnpm 11, a first YAML document can lock pnpm itself. Older releases cannot read such a file.
	if rest, hasTwoDocuments := strings.CutPrefix(lock, "---"); hasTwoDocuments {
		tools, _, _ := strings.Cut(rest, "\n---")
		if m := lockedPnpm.FindStringSubmatch(tools); m != nil {
			return m[1]
		}
		preferred = "12"
	}
	if versionRange.MatchString(declared) {
		return declared
	}
	if m := pnpmLockVersion.FindStringSubmatch(lock); m != nil {
		return cmp.Or(map[string]string{"5": "7", "6": "8"}[m[1]], preferred)
	}
	return preferred
}
