package compile

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
)

const poetryLock = "poetry.lock"

type poetryPackage struct {
	Name, Version string
	Optional      bool
	Groups        []string // since Poetry 2
	Markers       any      // since Poetry 2: one marker, or one per group
	Files         []lockedFile
	Dependencies  map[string]any
	Extras        map[string][]string
	Source        struct {
		Type, URL, Subdirectory string
		Commit                  string `toml:"resolved_reference"`
	}
}

// readPoetryLock returns the dependencies of the main group.
func (p *pythonProject) readPoetryLock(file string) ([]lockEdge, error) {
	var lock struct {
		Package  []poetryPackage
		Metadata struct{ Files map[string][]lockedFile } // before Poetry 1.3
	}
	if err := decodeTOML(p.tree, file, &lock); err != nil {
		return nil, err
	}
	var roots []lockEdge
	graph := poetryGraph{}
	for _, pkg := range lock.Package {
		d := pkg.distribution(append(pkg.Files, lock.Metadata.Files[pkg.Name]...))
		switch {
		case pkg.Groups == nil && graph[d.name] != nil:
			return nil, fault.Failed(ReasonSource, "run poetry lock with Poetry 2",
				"%s has several versions of %s and no markers to choose by", file, pkg.Name)
		case pkg.Groups == nil:
			graph[d.name] = d
		case slices.Contains(pkg.Groups, "main") && !pkg.Optional:
			marker, _ := pkg.Markers.(string)
			if byGroup, ok := pkg.Markers.(map[string]any); ok {
				marker, _ = byGroup["main"].(string)
			}
			roots = append(roots, lockEdge{to: d, marker: evaluateExtraMarker(marker, "")})
		}
	}
	if len(graph) == 0 {
		return roots, nil
	}
	// Poetry 1 records neither groups nor markers per package, so they follow from the graph.
	for _, pkg := range lock.Package {
		if d := graph[normalizePackageName(pkg.Name)]; d != nil {
			d.edges = map[string][]lockEdge{"": graph.dependencyEdges(pkg.Dependencies, "", nil)}
			for extra, members := range pkg.Extras {
				d.edges[normalizePackageName(extra)] = graph.dependencyEdges(pkg.Dependencies, extra, members)
			}
		}
	}
	return graph.dependencyEdges(p.Tool.Poetry.Dependencies, "", nil), nil
}

func (pkg poetryPackage) distribution(files []lockedFile) *lockedDistribution {
	d := &lockedDistribution{
		name: normalizePackageName(pkg.Name), version: pkg.Version, hashes: hashesOf(files),
		hasWheel: slices.ContainsFunc(files, func(f lockedFile) bool { return strings.HasSuffix(f.File, ".whl") }),
	}
	switch s := pkg.Source; s.Type {
	case "git":
		d.url = gitRequirement(s.URL, s.Commit, s.Subdirectory)
	case "url":
		d.url = s.URL
	case "file", "directory":
		d.path = s.URL
	default:
		d.index = s.URL
	}
	return d
}

// poetryGraph holds the distributions by normalized name.
type poetryGraph map[string]*lockedDistribution

// dependencyEdges converts a dependency table. Optional entries count only if they are members of the extra.
func (g poetryGraph) dependencyEdges(dependencies map[string]any, extra string, members []string) []lockEdge {
	var edges []lockEdge
	for _, name := range slices.Sorted(maps.Keys(dependencies)) {
		to := g[normalizePackageName(name)]
		if to == nil { // "python", or not needed by any supported Python version
			continue
		}
		alternatives, ok := dependencies[name].([]any)
		if !ok {
			alternatives = []any{dependencies[name]}
		}
		for _, alternative := range alternatives {
			table, _ := alternative.(map[string]any)
			if optional, _ := table["optional"].(bool); optional && !slices.ContainsFunc(members, func(m string) bool { return requirementPackageName(m) == to.name }) {
				continue
			}
			edge := lockEdge{to: to, marker: evaluateExtraMarker(poetryMarker(table), extra)}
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

// poetryMarker combines a dependency's "markers", "platform" and the bounds in its "python".
func poetryMarker(table map[string]any) string {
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

// evaluateExtraMarker evaluates a marker's tests of "extra". Markers have no literal for true or false.
func evaluateExtraMarker(marker, extra string) string {
	return extraMarker.ReplaceAllStringFunc(marker, func(test string) string {
		m := extraMarker.FindStringSubmatch(test)
		if (normalizePackageName(m[2]) == normalizePackageName(extra)) == (m[1] == "==") {
			return `os_name == "posix"`
		}
		return `os_name != "posix"`
	})
}
