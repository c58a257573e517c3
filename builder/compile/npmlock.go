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

// packageLock holds the relevant fields of package-lock.json.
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
	Name      string `json:"name"` // package name; set only if it differs from the name of the package's directory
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

// npmLockFileName returns the name of the lock file that npm will use.
func npmLockFileName(src sourceFiles) string {
	if src.hasFile("npm-shrinkwrap.json") {
		return "npm-shrinkwrap.json"
	}
	return "package-lock.json"
}

// decodeNPMLock reads npm's lock file. It converts the nested dependencies of lockfileVersion 1 to the flat
// "packages" map of later versions.
func decodeNPMLock(src sourceFiles) (packageLock, error) {
	var lock packageLock
	if err := readRequiredJSONFile(src, npmLockFileName(src), &lock); err != nil {
		return lock, err
	}
	if lock.Version < 2 {
		lock.Packages = map[string]lockedPackage{}
		lock.flattenV1DependencyTree("", lock.Tree)
	}
	return lock, nil
}

func (l packageLock) flattenV1DependencyTree(parent string, tree map[string]lockedV1) {
	for name, p := range tree {
		packagePath := path.Join(parent, "node_modules", name)
		l.Packages[packagePath] = lockedPackage{
			Version: p.Version, Resolved: p.Resolved, Integrity: p.Integrity, Development: p.Dev,
			Link: strings.Contains(p.Version, ":"), // a value such as "file:../x" or "npm:x@1" is a location or alias
		}
		l.flattenV1DependencyTree(packagePath, p.Dependencies)
	}
}

// checkHashes returns a [ReasonNotLocked] error unless a strong hash pins every package.
func (l packageLock) checkHashes(src sourceFiles) error {
	name := npmLockFileName(src)
	if l.Version < 2 {
		return fault.Failed(ReasonNotLocked, "run npm install --package-lock-only with npm 7 or newer",
			"%s uses lockfileVersion %d, which makes npm fetch unpinned metadata from the registry", name, l.Version)
	}
	for _, packagePath := range slices.Sorted(maps.Keys(l.Packages)) {
		entry := l.Packages[packagePath]
		fetched := webAddress.MatchString(entry.Resolved)
		workspace, _, _ := strings.Cut(packagePath, "node_modules/")
		if (!fetched && !localDependencyExists(src, entry.Resolved)) || !localDependencyExists(src, workspace) ||
			(packagePath != "" && path.Clean(packagePath) != packagePath) {
			return fault.Failed(ReasonNotLocked, remedyNPM, "%s: package %s points to %s, which is neither a source path nor an HTTP URL",
				name, packagePath, cmp.Or(entry.Resolved, packagePath))
		}
		if l.isInstalledFromTarball(packagePath) && (!hasStrongHash(entry.Integrity) || (fetched && isGitURL(entry.Resolved))) {
			return fault.Failed(ReasonNotLocked, remedyNPM, "%s does not pin %s with a SHA-256 or stronger hash", name, packagePath)
		}
	}
	return nil
}

// isInstalledFromTarball reports whether npm needs a separate tarball for the package. Linked packages,
// bundled dependencies and the project's own packages need none.
func (l packageLock) isInstalledFromTarball(packagePath string) bool {
	return !l.Packages[packagePath].Link && !l.isBundled(packagePath) && strings.Contains(packagePath, "node_modules/")
}

// needsDownload reports whether any package must be downloaded, as opposed to installed from a committed
// file.
func (l packageLock) needsDownload() bool {
	for packagePath, entry := range l.Packages {
		if l.isInstalledFromTarball(packagePath) && !strings.HasPrefix(entry.Resolved, "file:") {
			return true
		}
	}
	return false
}

// packagesWithInstallScripts lists the packages that have install scripts on Linux.
func (l packageLock) packagesWithInstallScripts(development bool) []string {
	var names []string
	for packagePath, entry := range l.Packages {
		os := string(entry.OS)
		linux := os == "" || strings.Contains(os, "linux") || strings.Contains(os, "!")
		if packagePath != "" && entry.InstallScript && linux && (development || !entry.Development) {
			names = append(names, strings.TrimPrefix(packagePath, "node_modules/"))
		}
	}
	slices.Sort(names)
	return names
}

const remedyNPM = "depend on a published version, or on a file: path inside the bundle's directory"

// localDependencyExists reports whether the path of a local npm dependency exists in the source.
func localDependencyExists(src sourceFiles, resolved string) bool {
	name, err := url.PathUnescape(strings.TrimPrefix(resolved, "file:"))
	name = path.Clean(name)
	return err == nil && (name == "." || src.hasFile(name) || src.hasDir(name))
}

// isBundled reports whether a package ships inside another package's tarball, and so needs no hash of its
// own. The inBundle flag alone is not proof: npm still downloads the package unless an enclosing package
// declares bundleDependencies.
func (l packageLock) isBundled(packagePath string) bool {
	entry := l.Packages[packagePath]
	if !entry.InBundle || entry.Resolved != "" {
		return false
	}
	for outer, _, nested := cutLast(packagePath, "/node_modules/"); nested; outer, _, nested = cutLast(outer, "/node_modules/") {
		if strings.ContainsAny(string(l.Packages[outer].Bundles), `"t`) { // matches the raw JSON of bundleDependencies if it is true or ["name", ...], but not false or []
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

// isGitURL reports whether npm treats the address as a git repository. npm does not verify the integrity hash
// of git dependencies.
func isGitURL(address string) bool {
	return gitHost.MatchString(address) && !gitArchive.MatchString(address)
}

// hasStrongHash reports whether a Subresource Integrity value includes SHA-256 or a stronger hash.
func hasStrongHash(integrity string) bool {
	for hash := range strings.FieldsSeq(integrity) {
		if strings.HasPrefix(hash, "sha512-") || strings.HasPrefix(hash, "sha384-") || strings.HasPrefix(hash, "sha256-") {
			return true
		}
	}
	return false
}
