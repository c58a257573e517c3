package compile

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
)

// buildDirectories returns the packages whose build scripts run, in order. A workspace member that "package" selects comes after
// the members that it depends on.
func (n *nodeProject) buildDirectories() (dirs []string) {
	type member struct {
		dir string
		pkg format.PackageJSON
	}
	unvisited := map[string]member{} // by name
	if n.workspace != "" {
		patterns := n.workspacePatterns()
		for _, name := range slices.Sorted(maps.Keys(n.tree.subtree(n.root))) {
			m := member{dir: path.Join(n.root, path.Dir(name))}
			isMember := strings.HasSuffix(name, "/package.json") && patterns.Has(path.Dir(name))
			if isMember && readRequiredJSONFile(n.tree, path.Join(n.root, name), &m.pkg) == nil { // the installation reports an invalid one
				unvisited[m.pkg.Name] = m
			}
		}
	}
	var visit func(member)
	visit = func(m member) {
		delete(unvisited, m.pkg.Name)
		for _, name := range slices.Sorted(maps.Keys(m.pkg.AllDependencies())) {
			if dependency, found := unvisited[name]; found {
				visit(dependency)
			}
		}
		if m.pkg.Scripts["build"] != "" {
			dirs = append(dirs, m.dir)
		}
	}
	visit(member{n.Dir, n.pkg})
	return dirs
}

func (n *nodeProject) workspacePatterns() buildrules.Workspace {
	return buildrules.ReadWorkspace(func(name string) string {
		text, _ := n.tree.read(path.Join(n.root, name)) // the installation reports an unreadable file
		return string(text)
	})
}

// buildScriptEnv adds the bundle's build variables to env.
func (n *nodeProject) buildScriptEnv(env []string) []string {
	var variables []string
	for _, name := range slices.Sorted(maps.Keys(n.Args)) {
		variables = append(variables, name+"="+n.Args[name])
	}
	return mergeEnv(variables, env)
}
