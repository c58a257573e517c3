package compile

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
)

const poetryLock = "poetry.lock"

type poetryPackage struct {
	Name, Version string
	Optional      bool
	Groups        []string // dependency groups that need the package; recorded since Poetry 2
	Markers       any      // environment marker, or a map of them by group; recorded since Poetry 2
	Files         []lockedFile
	Dependencies  map[string]any
	Extras        map[string][]string
	Source        struct {
		Type, URL, Subdirectory string
		Commit                  string `toml:"resolved_reference"`
	}
}

// readPoetryLock returns the project's runtime dependencies (Poetry's "main" group) from poetry.lock.
func (p *pythonProject) readPoetryLock(file string) ([]dependencyEdge, error) {
	var lock struct {
		Package  []poetryPackage
		Metadata struct{ Files map[string][]lockedFile } // Poetry before 1.3 lists each package's files here
	}
	if err := decodeTOML(p.tree, file, &lock); err != nil {
		return nil, err
	}
	var roots []dependencyEdge
	graph := poetryGraph{}
	for _, pkg := range lock.Package {
		d := pkg.toLockedDistribution(append(pkg.Files, lock.Metadata.Files[pkg.Name]...))
		switch {
		case pkg.Groups == nil && graph[d.name] != nil:
			return nil, fault.Failed(ReasonSource, "run poetry lock with Poetry 2",
				"%s lists several versions of package %s without environment markers to select one", file, pkg.Name)
		case pkg.Groups == nil:
			graph[d.name] = d
		case slices.Contains(pkg.Groups, "main") && !pkg.Optional:
			marker, _ := pkg.Markers.(string)
			if byGroup, ok := pkg.Markers.(map[string]any); ok {
				marker, _ = byGroup["main"].(string)
			}
			roots = append(roots, dependencyEdge{to: d, marker: evaluateExtraMarker(marker, "")})
		}
	}
	if len(graph) == 0 {
		return roots, nil
	}
	// Poetry 1 does not record each package's dependency groups or environment markers, so derive them from
	// the dependency graph.
	for _, pkg := range lock.Package {
		if d := graph[format.PythonPackageName(pkg.Name)]; d != nil {
			d.edges = map[string][]dependencyEdge{"": graph.dependencyEdges(pkg.Dependencies, "", nil)}
			for extra, members := range pkg.Extras {
				d.edges[format.PythonPackageName(extra)] = graph.dependencyEdges(pkg.Dependencies, extra, members)
			}
		}
	}
	return graph.dependencyEdges(p.Tool.Poetry.Dependencies, "", nil), nil
}

func (pkg poetryPackage) toLockedDistribution(files []lockedFile) *lockedDistribution {
	d := &lockedDistribution{
		name: format.PythonPackageName(pkg.Name), version: pkg.Version, hashes: collectSHAHashes(files),
		hasWheel: slices.ContainsFunc(files, func(f lockedFile) bool { return strings.HasSuffix(f.File, ".whl") }),
	}
	switch s := pkg.Source; s.Type {
	case "git":
		d.url = pipGitURL(s.URL, s.Commit, s.Subdirectory)
	case "url":
		d.url = s.URL
	case "file", "directory":
		d.path = s.URL
	default:
		d.index = s.URL
	}
	return d
}

// poetryGraph holds the packages of a poetry.lock, by normalized name.
type poetryGraph map[string]*lockedDistribution

// dependencyEdges converts a Poetry dependency table to edges of the dependency graph. An optional dependency
// is included only if extraRequirements lists it.
func (g poetryGraph) dependencyEdges(dependencies map[string]any, extra string, extraRequirements []string) []dependencyEdge {
	var edges []dependencyEdge
	for _, name := range slices.Sorted(maps.Keys(dependencies)) {
		to := g[format.PythonPackageName(name)]
		if to == nil { // the lock file omits "python" itself, and packages needed only on unsupported Python versions
			continue
		}
		alternatives, ok := dependencies[name].([]any)
		if !ok {
			alternatives = []any{dependencies[name]}
		}
		for _, alternative := range alternatives {
			table, _ := alternative.(map[string]any)
			if optional, _ := table["optional"].(bool); optional &&
				!slices.ContainsFunc(extraRequirements, func(m string) bool { return requirementPackageName(m) == to.name }) {
				continue
			}
			edge := dependencyEdge{to: to, marker: evaluateExtraMarker(environmentMarkerFromPoetry(table), extra)}
			extras, _ := table["extras"].([]any)
			for _, e := range extras {
				if e, ok := e.(string); ok {
					edge.extras = append(edge.extras, e)
				}
			}
			edges = append(edges, edge)
		}
	}
	return edges
}

var (
	extraMarker = regexp.MustCompile(`\bextra\s*(==|!=)\s*["']([^"']*)["']`)
	pythonBound = regexp.MustCompile(`(<=?|>=?)\s*([\d.]+)`)
)

// environmentMarkerFromPoetry combines the "markers", "platform" and "python" fields of a Poetry dependency
// into one PEP 508 environment marker.
func environmentMarkerFromPoetry(table map[string]any) string {
	var parts []string
	if marker, ok := table["markers"].(string); ok {
		parts = append(parts, "("+marker+")")
	}
	if platform, ok := table["platform"].(string); ok {
		parts = append(parts, `sys_platform == "`+platform+`"`)
	}
	if versions, _ := table["python"].(string); !strings.Contains(versions, "|") {
		for _, m := range pythonBound.FindAllStringSubmatch(versions, -1) {
			parts = append(parts, "python_full_version "+m[1]+` "`+m[2]+`"`)
		}
	}
	return strings.Join(parts, " and ")
}

// evaluateExtraMarker evaluates each test such as extra == "x" in a PEP 508 environment marker, and
// substitutes the result. Markers have no boolean literals, so true is written as os_name == "posix", which
// always holds on Linux. False is written as its negation.
func evaluateExtraMarker(marker, extra string) string {
	return extraMarker.ReplaceAllStringFunc(marker, func(test string) string {
		m := extraMarker.FindStringSubmatch(test)
		if (format.PythonPackageName(m[2]) == format.PythonPackageName(extra)) == (m[1] == "==") {
			return `os_name == "posix"`
		}
		return `os_name != "posix"`
	})
}
