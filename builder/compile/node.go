package compile

import (
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

var node = language{
	file: "package.json", needsBase: true, caches: []string{"npm"}, path: []string{"/usr/local/bin"},
	versionCommands: [][]string{{"node", "--version"}, {"npm", "--version"}},
	parseVersion:    func(lines []string) (string, error) { return joinToolVersions(lines, "node", "npm") },
	plan:            planNode,

	components: nodeComponents,
}

type packageJSON struct {
	Name         string            `json:"name"`
	Version      any               `json:"version"`
	Main         string            `json:"main"`
	Bin          json.RawMessage   `json:"bin"`
	Scripts      map[string]string `json:"scripts"`
	Dependencies map[string]string `json:"dependencies"`
	Development  map[string]string `json:"devDependencies"`
	Optional     map[string]string `json:"optionalDependencies"`
	Manager      string            `json:"packageManager"`
	Engines      any               `json:"engines"`
	Workspaces   json.RawMessage   `json:"workspaces"`
}

// allDependencies returns the dependencies of every kind.
func (p packageJSON) allDependencies() map[string]string {
	all := map[string]string{}
	maps.Copy(all, p.Development)
	maps.Copy(all, p.Optional)
	maps.Copy(all, p.Dependencies)
	return all
}

// nodeProject is a package, alone or as a member of a workspace.
type nodeProject struct {
	Options
	tree     source
	pkg      packageJSON
	root     string // directory of the lock file
	rootPkg  packageJSON
	yarnLock archive.Entry // as committed: the steps get a copy that names the mirror
	command  string        // from the Procfile or scripts.start
	// preferMain starts "bin" or "main" even if there is a start command. It is set for the
	// projects that Mesh could build before it read start commands.
	preferMain bool
}

func planNode(tree source, o Options, at Place) (*Job, error) {
	n, err := loadNodeProject(tree, o)
	if err != nil {
		return nil, err
	}
	engines, _ := n.pkg.Engines.(map[string]any)
	wanted, _ := engines["node"].(string)
	j := &Job{Finish: n.assembleProduct, MinSeries: minimumSeries(Node, wanted)}
	if err := n.addSteps(j, at); err != nil {
		return nil, err
	}
	if len(j.Steps) > 0 {
		j.Collect = at.Src
	}
	// Scripts may create the entry file, and packages may contain it.
	generated := n.pkg.Scripts["build"] != "" || n.hasInstallScript()
	start := n.chooseEntrypoint(func(file string) bool {
		return generated || strings.Contains(file, "node_modules/") || n.entryFileExists(tree, file)
	})
	j.Unclear = start.Unclear
	if o.Container && !o.OwnStart && n.command != "" && start.WorkingDir == "" && len(start.Entrypoint) == 2 && path.Join("/app", entryFile(n.command)) != start.Entrypoint[1] {
		j.warn(`the bundle names a "base", so it starts %s if that exists, and not %q; set "entrypoint" to choose`, start.Entrypoint[1], n.command)
	}
	return j, nil
}

func loadNodeProject(tree source, o Options) (*nodeProject, error) {
	n := &nodeProject{Options: o, tree: tree, root: path.Clean(o.Dir)}
	if err := decodeJSON(tree, path.Join(o.Dir, "package.json"), &n.pkg); err != nil {
		return nil, err
	}
	n.rootPkg = n.pkg
	if root, ok := tree.nearestDirWith(o.Dir, nodeLockFiles...); ok && root != n.root {
		var parent packageJSON
		if err := decodeJSON(tree, path.Join(root, "package.json"), &parent); err != nil {
			return nil, err
		}
		if parent.Workspaces != nil || tree.has(path.Join(root, pnpmWorkspace)) {
			n.root, n.rootPkg = root, parent
		}
	}
	n.command, n.yarnLock = n.startCommand(), tree[path.Join(n.root, yarnLock)]
	declared := n.pkg.allDependencies()
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		kind, target, _ := strings.Cut(declared[name], ":")
		if strings.HasPrefix(kind, "../") {
			kind, target = "file", kind
		}
		switch {
		case n.isVendored():
		case (kind == "file" || kind == "link") && !isInSource(tree, resolvePath(o.Dir, target)):
			return nil, missingInputError(resolvePath(o.Dir, target), remedyInputs,
				"package.json takes %s from %s, which is not among the bundle's files", name, target)
		case kind == "workspace" && !n.inWorkspace():
			return nil, missingInputError("", `add the workspace's package.json, lock file, configuration and members to "inputs"`,
				"package.json takes %s from a workspace that is not among the bundle's files", name)
		}
	}
	return n, nil
}

func (n *nodeProject) hasRootFile(name string) bool { return n.tree.has(path.Join(n.root, name)) }

func (n *nodeProject) hasNPMLock() bool {
	return n.hasRootFile("package-lock.json") || n.hasRootFile("npm-shrinkwrap.json")
}

func (n *nodeProject) inWorkspace() bool {
	return n.rootPkg.Workspaces != nil || n.hasRootFile(pnpmWorkspace)
}

// isVendored reports whether a committed node_modules takes the place of an installation.
func (n *nodeProject) isVendored() bool {
	return !n.hasNPMLock() && n.tree.hasDir(path.Join(n.root, "node_modules")) && len(n.missingDependencies(n.tree.contains)) == 0
}

// missingDependencies lists the runtime dependencies that Node would not find.
func (n *nodeProject) missingDependencies(exists func(name string) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.pkg.Dependencies)), func(name string) bool {
		_, optional := n.pkg.Optional[name]
		return optional || slices.ContainsFunc(ancestors(n.Dir), func(dir string) bool { return exists(path.Join(dir, "node_modules", name)) })
	})
}

func (n *nodeProject) assembleProduct(collected []archive.Entry) (Product, error) {
	app := newSource(prefixEntries(collected, "", isInstallerState))
	if n.yarnLock.Name != "" {
		app[n.yarnLock.Name] = n.yarnLock
	}
	if missing := n.missingDependencies(app.contains); len(missing) > 0 {
		return Product{}, fault.Failed(ReasonCompile, "update and commit the lock file, and check the package manager's configuration",
			"package.json depends on %s, which the installation left out of node_modules", strings.Join(missing, ", "))
	}
	if !n.Sandbox && n.usesDefaultBase() {
		if addon := unbuiltAddon(app); addon != "" {
			return Product{}, fault.Failed(ReasonCompile, "build with BuildKit and its step network on", "the native add-on in %s was not compiled", addon)
		}
	}
	p := n.chooseEntrypoint(func(file string) bool { return n.entryFileExists(app, file) })
	// A generated lock file names the mirror, which must stay out of the image.
	p.Entries = prefixEntries(app.entries(), AppDirectory, func(name string) bool {
		return path.Dir(name) == n.root && slices.Contains(nodeLockFiles, path.Base(name)) && !n.tree.has(name)
	})
	p.Components = installedNodeComponents(app)
	if n.managerName() != "npm" {
		return p, nil
	}
	locked, err := nodeComponents(app.subtree(n.root), p) // npm writes a lock file if there was none
	p.Components = slices.Insert(p.Components, 0, locked...)
	return p, err
}

// unbuiltAddon returns a package that has a binding.gyp and no binary, or "". A package with
// optional dependencies usually gets its binary from them.
func unbuiltAddon(app source) string {
	for _, e := range app.entries() {
		dir := path.Dir(e.Name)
		var p packageJSON
		if path.Base(e.Name) != "binding.gyp" || dir != "." && !installedPackage.MatchString(dir+"/package.json") || decodeJSON(app, path.Join(dir, "package.json"), &p) != nil || len(p.Optional) > 0 {
			continue
		}
		if !slices.ContainsFunc(app.subtree(dir).entries(), func(e archive.Entry) bool { return path.Ext(e.Name) == ".node" }) {
			return dir
		}
	}
	return ""
}

// isInstallerState reports whether a file is a package manager's bookkeeping, which contains
// timestamps or links into the toolchain.
func isInstallerState(name string) bool {
	name = "/" + name
	return slices.ContainsFunc([]string{
		"/node_modules/.package-lock.json", "/node_modules/.cache/", "/node_modules/.modules.yaml", "/node_modules/.pnpm-workspace-state",
		"/node_modules/.yarn-integrity", "/.yarn/install-state.gz", "/build/node_gyp_bins/",
	}, func(part string) bool { return strings.Contains(name, part) })
}
