package compile

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
)

// packageLock is what is read of a package-lock.json.
type packageLock struct {
	Version  int                      `json:"lockfileVersion"`
	Packages map[string]lockedPackage `json:"packages"`
	Tree     map[string]lockedV1      `json:"dependencies"`
}

// lockedV1 is a package in a version 1 lock file.
type lockedV1 struct {
	Version, Resolved, Integrity string
	Dev                          bool
	Dependencies                 map[string]lockedV1
}

type lockedPackage struct {
	Name      string `json:"name"` // where it is another than that of its directory
	Version   string `json:"version"`
	Resolved  string `json:"resolved"`
	Integrity string `json:"integrity"`
	Link      bool   `json:"link"`
	InBundle  bool   `json:"inBundle"`

	Bundles json.RawMessage `json:"bundleDependencies"`

	Development   bool            `json:"dev"`
	InstallScript bool            `json:"hasInstallScript"`
	OS            json.RawMessage `json:"os"`
}

// lockFile is the name of the file that npm heeds.
func lockFile(src source) string {
	if src.has("npm-shrinkwrap.json") {
		return "npm-shrinkwrap.json"
	}
	return "package-lock.json"
}

// decodeLock reads npm's lock file, and converts version 1 to the flat form.
func decodeLock(src source) (packageLock, error) {
	var lock packageLock
	if err := decode(src, lockFile(src), &lock); err != nil {
		return lock, err
	}
	if lock.Version < 2 {
		lock.Packages = map[string]lockedPackage{}
		lock.flatten("", lock.Tree)
	}
	return lock, nil
}

func (l packageLock) flatten(parent string, tree map[string]lockedV1) {
	for name, p := range tree {
		at := path.Join(parent, "node_modules", name)
		l.Packages[at] = lockedPackage{
			Version: p.Version, Resolved: p.Resolved, Integrity: p.Integrity, Development: p.Dev,
			Link: strings.Contains(p.Version, ":"), // a location or alias instead of a version
		}
		l.flatten(at, p.Dependencies)
	}
}

// checkHashes returns a [ReasonNotLocked] error unless a strong hash pins every package.
func (l packageLock) checkHashes(src source) error {
	name := lockFile(src)
	if l.Version < 2 {
		return fault.Failed(ReasonNotLocked, "run npm install --package-lock-only with npm 7 or newer", "%s has version %d, for which npm asks the registry for further metadata", name, l.Version)
	}
	for _, at := range slices.Sorted(maps.Keys(l.Packages)) {
		entry := l.Packages[at]
		fetched := webAddress.MatchString(entry.Resolved)
		workspace, _, _ := strings.Cut(at, "node_modules/")
		if !fetched && !within(src, entry.Resolved) || !within(src, workspace) || at != "" && path.Clean(at) != at {
			return fault.Failed(ReasonNotLocked, remedyNPM, "%s takes %s from %s, which is neither in the source nor an HTTP download", name, at, cmp.Or(entry.Resolved, at))
		}
		if l.installs(at) && (!strong(entry.Integrity) || fetched && cloned(entry.Resolved)) {
			return fault.Failed(ReasonNotLocked, remedyNPM, "%s pins %s by no SHA-256 or stronger", name, at)
		}
	}
	return nil
}

// installs reports whether npm unpacks an archive for the entry.
func (l packageLock) installs(at string) bool {
	return !l.Packages[at].Link && !l.bundled(at) && strings.Contains(at, "node_modules/")
}

// downloads reports whether any package comes from outside the source.
func (l packageLock) downloads() bool {
	for at, entry := range l.Packages {
		if l.installs(at) && !strings.HasPrefix(entry.Resolved, "file:") {
			return true
		}
	}
	return false
}

// scripted lists the packages that have install scripts on Linux.
func (l packageLock) scripted(development bool) []string {
	var names []string
	for at, entry := range l.Packages {
		os := string(entry.OS)
		linux := os == "" || strings.Contains(os, "linux") || strings.Contains(os, "!")
		if at != "" && entry.InstallScript && linux && (development || !entry.Development) {
			names = append(names, strings.TrimPrefix(at, "node_modules/"))
		}
	}
	slices.Sort(names)
	return names
}

const remedyNPM = "depend on a published version or on a file: beneath the bundle's path"

// within says whether something npm is to take from a directory lies in the source.
func within(src source, resolved string) bool {
	name, err := url.PathUnescape(strings.TrimPrefix(resolved, "file:"))
	name = path.Clean(name)
	return err == nil && (name == "." || src.has(name) || src.beneath(name))
}

// bundled says whether a package comes inside of another, whose hash holds for both: npm
// fetches what merely says so of itself.
func (l packageLock) bundled(at string) bool {
	entry := l.Packages[at]
	if !entry.InBundle || entry.Resolved != "" {
		return false
	}
	for outer, _, nested := cutLast(at, "/node_modules/"); nested; outer, _, nested = cutLast(outer, "/node_modules/") {
		if strings.ContainsAny(string(l.Packages[outer].Bundles), `"t`) { // names, or true for all
			return true
		}
	}
	return false
}

var (
	webAddress = regexp.MustCompile(`^https?://[A-Za-z0-9.:-]+/[!-\[\]-~]*$`)
	gitHost    = regexp.MustCompile(`(?i)^https?://(www\.)?(github\.com|gist\.github\.com|gitlab\.com|bitbucket\.org|git\.sr\.ht)[:/]`)
	gitArchive = regexp.MustCompile(`(?i)^https?://github\.com/\w[\w.-]*/\w[\w.-]*/(archive|releases)/(\w[\w.-]*/)*\w[\w.-]*$`)
)

// cloned says whether npm takes an address for a git repository, for which it heeds no hash.
func cloned(address string) bool {
	return gitHost.MatchString(address) && !gitArchive.MatchString(address)
}

// strong says whether a subresource integrity has a hash that holds.
func strong(integrity string) bool {
	for one := range strings.FieldsSeq(integrity) {
		if strings.HasPrefix(one, "sha512-") || strings.HasPrefix(one, "sha384-") || strings.HasPrefix(one, "sha256-") {
			return true
		}
	}
	return false
}
