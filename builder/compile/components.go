package compile

import (
	"bytes"
	"cmp"
	"debug/buildinfo"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
)

// Component is a third-party dependency of a bundle, as listed in its SBOM.
type Component struct {
	Type      string // package URL type: golang, npm, cargo or pypi
	Namespace string
	Name      string
	Version   string
	SHA256    string // hex-encoded hash of the package file; empty if the lock file gives no hash or several
	SHA512    string // hex-encoded hash of the package file; may be empty
	BuildOnly bool   // used while building, and not in the bundle
}

// Components returns a bundle's dependencies, sorted and deduplicated. For Go, it reads the build information
// in the binaries. For other languages, it reads lock files or installed packages.
func Components(language string, files []archive.Entry, p Product) ([]Component, error) {
	found := slices.Clone(p.Components)
	if found == nil {
		var err error
		if found, err = languages[language].components(newSourceFiles(files), p); err != nil {
			return nil, err
		}
	}
	// Sort a runtime dependency before its build-only duplicate, so that CompactFunc keeps the former.
	slices.SortStableFunc(found, func(a, b Component) int {
		return cmp.Or(strings.Compare(a.sortKey(), b.sortKey()), strings.Compare(fmt.Sprint(a.BuildOnly), fmt.Sprint(b.BuildOnly)))
	})
	return slices.CompactFunc(found, func(a, b Component) bool { return a.sortKey() == b.sortKey() }), nil
}

func (c Component) sortKey() string {
	return strings.Join([]string{c.Type, c.Namespace, c.Name, c.Version}, "\x00")
}

// listGoDependencies lists the modules in each binary's embedded build information.
func listGoDependencies(_ sourceFiles, p Product) ([]Component, error) {
	var found []Component
	for _, e := range p.Entries {
		info, err := readGoBuildInfo(e)
		if err != nil {
			return nil, fmt.Errorf("read Go build information from executable %s: %w", e.Name, err)
		}
		found = append(found, Component{Type: "golang", Name: "stdlib", Version: strings.TrimPrefix(info.GoVersion, "go")})
		for _, m := range info.Deps {
			modulePath, version, sum := m.Path, m.Version, m.Sum
			if m.Replace != nil {
				version, sum = m.Replace.Version, m.Replace.Sum
				if version != "" { // empty if the replacement is a local directory; keep the original module path in that case
					modulePath = m.Replace.Path
				}
			}
			namespace, name := path.Split(modulePath)
			found = append(found, Component{
				Type: "golang", Namespace: strings.TrimSuffix(namespace, "/"), Name: name, Version: version, SHA256: hashToHex(sum, "h1:"),
			})
		}
	}
	return found, nil
}

func readGoBuildInfo(e archive.Entry) (*buildinfo.BuildInfo, error) {
	r, err := e.Open()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	readerAt, ok := r.(io.ReaderAt) // files on disk implement io.ReaderAt
	if !ok {
		data, err := io.ReadAll(r)
		if err != nil {
			return nil, err
		}
		readerAt = bytes.NewReader(data)
	}
	return buildinfo.Read(readerAt)
}

// hashToHex converts a hash such as "sha512-BASE64" to hex. It returns "" if the prefix does not match or the
// base64 is invalid.
func hashToHex(text, prefix string) string {
	encoded, ok := strings.CutPrefix(text, prefix)
	sum, err := base64.StdEncoding.DecodeString(encoded)
	if !ok || err != nil {
		return ""
	}
	return hex.EncodeToString(sum)
}

// listNPMLockDependencies lists the packages in npm's lock file. Development dependencies are included only
// if package.json has a build script.
func listNPMLockDependencies(src sourceFiles, _ Product) ([]Component, error) {
	name := npmLockFileName(src)
	if !src.hasFile(name) {
		return nil, nil
	}
	var p format.PackageJSON
	if err := readRequiredJSONFile(src, "package.json", &p); err != nil {
		return nil, err
	}
	lock, err := decodeNPMLock(src)
	if err != nil {
		return nil, err
	}
	var found []Component
	for _, at := range slices.Sorted(maps.Keys(lock.Packages)) {
		entry := lock.Packages[at]
		_, full, dependency := cutLast(at, "node_modules/")
		if !dependency || entry.Link || (entry.Development && p.Scripts["build"] == "") {
			continue
		}
		if entry.Name != "" { // the package is installed under an alias, so use its real name
			full = entry.Name
		}
		namespace, base := path.Split(full)
		c := Component{Type: "npm", Namespace: strings.TrimSuffix(namespace, "/"), Name: base, Version: entry.Version, BuildOnly: entry.Development}
		for hash := range strings.FieldsSeq(entry.Integrity) {
			c.SHA512, c.SHA256 = max(c.SHA512, hashToHex(hash, "sha512-")), max(c.SHA256, hashToHex(hash, "sha256-"))
		}
		found = append(found, c)
	}
	return found, nil
}

func cutLast(text, separator string) (before, after string, ok bool) {
	at := strings.LastIndex(text, separator)
	if at < 0 {
		return text, "", false
	}
	return text[:at], text[at+len(separator):], true
}

// cargoLock holds the fields of Cargo.lock that the SBOM needs.
type cargoLock struct {
	Package []struct {
		Name     string `toml:"name"`
		Version  string `toml:"version"`
		Source   string `toml:"source"` // empty for workspace members
		Checksum string `toml:"checksum"`
	} `toml:"package"`
}

func listRustDependencies(src sourceFiles, _ Product) ([]Component, error) {
	data, err := src.read("Cargo.lock")
	if err != nil {
		return nil, err
	}
	var lock cargoLock
	if err := toml.Unmarshal(data, &lock); err != nil {
		return nil, fault.Failed(ReasonSource, "run cargo generate-lockfile and commit Cargo.lock", "read Cargo.lock: %w", err)
	}
	var found []Component
	for _, p := range lock.Package {
		if p.Source != "" {
			found = append(found, Component{Type: "cargo", Name: p.Name, Version: p.Version, SHA256: p.Checksum})
		}
	}
	return found, nil
}

// listInstalledNodePackages lists the packages found in node_modules.
func listInstalledNodePackages(app sourceFiles) []Component {
	var manifests []string
	for file := range app {
		if strings.HasSuffix(file, "/package.json") && installedPackage.MatchString(file) {
			manifests = append(manifests, file)
		}
	}
	slices.Sort(manifests)
	found := []Component{}
	for _, file := range manifests {
		var p struct{ Name, Version string }
		if readRequiredJSONFile(app, file, &p) != nil || p.Name == "" {
			continue
		}
		namespace, name := path.Split(p.Name)
		found = append(found, Component{Type: "npm", Namespace: strings.TrimSuffix(namespace, "/"), Name: name, Version: p.Version})
	}
	return found
}

var installedPackage = regexp.MustCompile(`(^|/)node_modules/(@[^/]+/)?[^/]+/package\.json$`)

// listPythonDependencies lists the Python packages installed in a compiled bundle.
func listPythonDependencies(_ sourceFiles, p Product) ([]Component, error) {
	var found []Component
	for _, e := range p.Entries {
		if dir, ok := strings.CutSuffix(e.Name, ".dist-info/WHEEL"); ok {
			name, version, _ := cutLast(path.Base(dir), "-")
			found = append(found, Component{Type: "pypi", Name: format.PythonPackageName(name), Version: version})
		}
	}
	return found, nil
}
