package compile

import (
	"cmp"
	"maps"
	"net/url"
	"path"
	"slices"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
)

const uvLock = "uv.lock"

type uvPackage struct {
	Name, Version string
	Source        uvSource
	Dependencies  []uvDependency
	Extras        map[string][]uvDependency `toml:"optional-dependencies"`
	Sdist         lockedFile
	Wheels        []lockedFile
}

type uvSource struct{ Registry, Git, URL, Path, Directory, Editable, Virtual string }

// uvDependency refers to a package in uv.lock. It has a version and a source only if several packages share
// the name.
type uvDependency struct {
	Name, Version, Marker string
	Source                uvSource
	Extra                 []string
}

// readUVLock returns the project's runtime dependencies.
func (p *pythonProject) readUVLock(file string) ([]dependencyEdge, error) {
	var lock struct {
		Version int
		Package []uvPackage
	}
	if err := decodeTOML(p.tree, file, &lock); err != nil {
		return nil, err
	}
	if lock.Version != 1 {
		return nil, fault.Failed(ReasonSource, "run uv export --no-dev --no-emit-project -o requirements.txt and commit it",
			"%s has version %d, and only version 1 is supported", file, lock.Version)
	}
	all := make([]lockedDistribution, len(lock.Package))
	var roots []dependencyEdge
	for i, pkg := range lock.Package {
		all[i] = pkg.toLockedDistribution()
		groups := map[string][]uvDependency{"": pkg.Dependencies}
		maps.Copy(groups, pkg.Extras)
		for extra, dependencies := range groups {
			for _, d := range dependencies {
				target := slices.IndexFunc(lock.Package, d.matches)
				if target < 0 {
					return nil, fault.Failed(ReasonNotLocked, "run uv lock", "%s does not list package %s, which package %s depends on", file, d.Name, pkg.Name)
				}
				all[i].edges[extra] = append(all[i].edges[extra], dependencyEdge{to: &all[target], marker: d.Marker, extras: d.Extra})
			}
		}
		if dir := cmp.Or(pkg.Source.Virtual, pkg.Source.Editable); dir != "" && resolvePath(path.Dir(file), dir) == path.Clean(p.Dir) {
			all[i].virtual = true
			roots = append(roots, dependencyEdge{to: &all[i]})
		}
	}
	if roots == nil && len(all) > 0 {
		return nil, fault.Failed(ReasonNotLocked, `run uv lock, or set "path" to a member of the workspace`, "%s does not list this project", file)
	}
	return roots, nil
}

func (d uvDependency) matches(pkg uvPackage) bool {
	return d.Name == pkg.Name && (d.Version == "" || d.Version == pkg.Version) && (d.Source == uvSource{} || d.Source == pkg.Source)
}

func (pkg uvPackage) toLockedDistribution() lockedDistribution {
	s := pkg.Source
	d := lockedDistribution{
		name: format.PythonPackageName(pkg.Name), version: pkg.Version, hashes: collectSHAHashes(append(pkg.Wheels, pkg.Sdist)), hasWheel: len(pkg.Wheels) > 0,
		index: s.Registry, path: cmp.Or(s.Path, s.Directory, s.Editable), url: cmp.Or(s.URL, s.Git), virtual: s.Virtual != "",
		edges: map[string][]dependencyEdge{},
	}
	if u, err := url.Parse(s.Git); err == nil && s.Git != "" {
		commit, subdirectory := u.Fragment, u.Query().Get("subdirectory")
		u.Fragment, u.RawQuery = "", ""
		d.url = pipGitURL(u.String(), commit, subdirectory)
	}
	return d
}
