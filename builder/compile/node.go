package compile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
)

var node = language{
	file: "package.json", caches: []string{"npm"}, path: []string{"/usr/local/bin"},
	versionCommands: [][]string{{"node", "--version"}, {"npm", "--version"}},
	parseVersion:    func(lines []string) (string, error) { return joinToolVersions(lines, "node", "npm") },
	plan:            planNodeBuild,

	components: listNPMLockDependencies,
}

// nodeProject is the Node package being built, which may be a member of a workspace.
type nodeProject struct {
	Options
	tree     sourceFiles
	pkg      format.PackageJSON
	root     string // directory of the lock file
	rootPkg  format.PackageJSON
	yarnLock archive.Entry // the original yarn.lock; the build may use a copy whose URLs point to the package mirror
	command  string        // start command, from the Procfile or scripts.start
	// keepsBaseEnvironment leaves the working directory and variables to the bundle's own base image. It never applies if the
	// container runs the project's start command, which expects the project's directory.
	keepsBaseEnvironment bool
}

func planNodeBuild(tree sourceFiles, o Options, at Place) (*Job, error) {
	n, err := loadNodeProject(tree, o)
	if err != nil {
		return nil, err
	}
	if err := n.removeManagerRequirement(tree); err != nil {
		return nil, err
	}
	j := &Job{Finish: n.assembleNodeBundle}
	if err := n.addInstallAndBuildSteps(j, at); err != nil {
		return nil, err
	}
	if len(j.Steps) > 0 {
		j.Collect = at.Src
	}
	// The entry file need not exist yet: a build or install script may create it, or it may be in
	// node_modules.
	generated := n.pkg.Scripts["build"] != "" || n.hasInstallScript()
	start := n.chooseEntrypoint(func(file string) bool {
		return generated || strings.Contains(file, "node_modules/") || n.entryFileExists(tree, file)
	})
	j.Unclear = start.Unclear
	return j, nil
}

func loadNodeProject(tree sourceFiles, o Options) (*nodeProject, error) {
	n := &nodeProject{Options: o, tree: tree, root: cmp.Or(o.workspace, path.Clean(o.Dir))}
	if o.workspace != "" && n.workspacePatterns() == nil {
		return nil, fault.Failed(ReasonSource, `remove "package", and set "path" to the project's directory`,
			`"package" is not supported for a node bundle whose "path" has no workspace`)
	}
	if err := readRequiredJSONFile(tree, path.Join(o.Dir, "package.json"), &n.pkg); err != nil {
		return nil, err
	}
	n.rootPkg = n.pkg
	if o.workspace != "" {
		n.rootPkg = format.PackageJSON{}
		if err := readRequiredJSONFile(tree, path.Join(n.root, "package.json"), &n.rootPkg); err != nil {
			return nil, err
		}
	} else if root, ok := tree.nearestDirWith(o.Dir, nodeLockFiles...); ok && root != n.root {
		var parent format.PackageJSON
		if err := readRequiredJSONFile(tree, path.Join(root, "package.json"), &parent); err != nil {
			return nil, err
		}
		if parent.Workspaces != nil || tree.hasFile(path.Join(root, pnpmWorkspace)) {
			n.root, n.rootPkg = root, parent
		}
	}
	n.command, n.yarnLock = n.startCommand(), tree[path.Join(n.root, yarnLock)]
	declared := n.pkg.AllDependencies()
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		kind, target, _ := strings.Cut(declared[name], ":")
		if strings.HasPrefix(kind, "../") {
			kind, target = "file", kind
		}
		switch {
		case n.isVendored():
		case (kind == "file" || kind == "link") && !localDependencyExists(tree, resolvePath(o.Dir, target)):
			return nil, missingInputError(resolvePath(o.Dir, target), remedyInputs,
				"package.json: dependency %s points to %s, which is not among the bundle's files", name, target)
		case kind == "workspace" && !n.inWorkspace():
			return nil, missingInputError("", `add the workspace's package.json, lock file, configuration and members to "inputs"`,
				"package.json: dependency %s is in a workspace that is not among the bundle's files", name)
		}
	}
	return n, nil
}

// removeManagerRequirement removes devEngines.packageManager from the project's manifests, unless it names npm. npm refuses
// to run in such a project, and both the build and the image run scripts with npm.
func (n *nodeProject) removeManagerRequirement(files sourceFiles) error {
	for dir, pkg := range map[string]format.PackageJSON{n.root: n.rootPkg, path.Clean(n.Dir): n.pkg} {
		managers := format.Tables(format.Lookup(pkg.DevEngines, "packageManager"))
		if len(managers) == 0 || managers[0]["name"] == "npm" {
			continue
		}
		name := path.Join(dir, "package.json")
		var fields map[string]json.RawMessage // retains the order within "exports", which matters
		if err := readRequiredJSONFile(files, name, &fields); err != nil {
			return err
		}
		var engines map[string]json.RawMessage
		if json.Unmarshal(fields["devEngines"], &engines) != nil {
			continue // a build script has removed it
		}
		delete(engines, "packageManager")
		edited := map[string]any{}
		for key, value := range fields {
			edited[key] = value
		}
		edited["devEngines"] = engines
		var text strings.Builder
		encoder := json.NewEncoder(&text)
		encoder.SetEscapeHTML(false)
		encoder.SetIndent("", "  ")
		if err := encoder.Encode(edited); err != nil {
			return fmt.Errorf("encode %s: %w", name, err)
		}
		files.addFile(name, text.String())
	}
	return nil
}

func (n *nodeProject) hasFileInWorkspaceRoot(name string) bool {
	return n.tree.hasFile(path.Join(n.root, name))
}

func (n *nodeProject) hasNPMLock() bool {
	return n.hasFileInWorkspaceRoot("package-lock.json") || n.hasFileInWorkspaceRoot("npm-shrinkwrap.json")
}

func (n *nodeProject) inWorkspace() bool {
	return n.rootPkg.Workspaces != nil || n.hasFileInWorkspaceRoot(pnpmWorkspace)
}

// isVendored reports whether the dependencies are committed in node_modules, so that none need installing.
func (n *nodeProject) isVendored() bool {
	return !n.hasNPMLock() && n.tree.hasDir(path.Join(n.root, "node_modules")) && len(n.missingDependencies(n.tree.hasFileOrDir)) == 0
}

// missingDependencies lists the runtime dependencies that Node would not find.
func (n *nodeProject) missingDependencies(exists func(name string) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.pkg.Dependencies)), func(name string) bool {
		_, optional := n.pkg.OptionalDependencies[name]
		return optional || slices.ContainsFunc(pathAndAncestors(n.Dir), func(dir string) bool { return exists(path.Join(dir, "node_modules", name)) })
	})
}

func (n *nodeProject) assembleNodeBundle(collected []archive.Entry) (Product, error) {
	app := newSourceFiles(collected)
	maps.DeleteFunc(app, func(name string, _ archive.Entry) bool { return isPackageManagerStateFile(name) })
	if len(n.Private) > 0 { // the compiler's cache can hold the environment
		maps.DeleteFunc(app, func(name string, _ archive.Entry) bool { return strings.Contains(name, ".next/cache/") })
	}
	if err := n.removeManagerRequirement(app); err != nil { // a job without steps gets the committed files
		return Product{}, err
	}
	if n.yarnLock.Name != "" {
		app[n.yarnLock.Name] = n.yarnLock
	}
	isInstalled := func(dir string) bool { return app.hasFile(dir+"/package.json") || app.hasFileOrDir(dir) } // the first test saves a scan
	if missing := n.missingDependencies(isInstalled); len(missing) > 0 {
		return Product{}, fault.Failed(ReasonCompile, "update and commit the lock file, and check the package manager's configuration",
			"package.json depends on %s, which is missing from node_modules after installation", strings.Join(missing, ", "))
	}
	if !n.Sandbox && n.usesDefaultBaseImage() {
		if addon := findUncompiledNativeAddon(app); addon != "" {
			return Product{}, fault.Failed(ReasonCompile, "build with BuildKit, and turn on network access for builds",
				"the native add-on in %s was not compiled", addon)
		}
	}
	p := n.chooseEntrypoint(func(file string) bool { return n.entryFileExists(app, file) })
	// Omit lock files that the build generated: they contain the package mirror's URL, which must stay out of
	// the image.
	p.Entries = prefixEntries(app.entries(), AppDirectory, func(name string) bool {
		return slices.Contains(nodeLockFiles, path.Base(name)) && path.Dir(name) == n.root && !n.tree.hasFile(name)
	})
	p.IsDependency = isInNodePackage
	p.Components = listInstalledNodePackages(app)
	if n.detectPackageManager() != "npm" {
		return p, nil
	}
	locked, err := listNPMLockDependencies(app.subtree(n.root), p) // if the project had no lock file, npm created one during the build
	p.Components = slices.Insert(p.Components, 0, locked...)
	return p, err
}

// isInNodePackage reports whether a file is in node_modules, but not in a directory such as .vite, which each build writes.
func isInNodePackage(name string) bool {
	_, rest, found := strings.Cut(name, "/node_modules/")
	dir, _, _ := strings.Cut(rest, "/")
	return found && (!strings.HasPrefix(dir, ".") || slices.Contains([]string{".bin", ".pnpm", ".prisma"}, dir))
}

// findUncompiledNativeAddon returns the directory of a package that has a binding.gyp but no .node binary, or
// "". It skips packages with optional dependencies, which usually supply a prebuilt binary.
func findUncompiledNativeAddon(app sourceFiles) string {
	for _, e := range app.entries() {
		dir := path.Dir(e.Name)
		var p format.PackageJSON
		if path.Base(e.Name) != "binding.gyp" || (dir != "." && !installedPackage.MatchString(dir+"/package.json")) ||
			readRequiredJSONFile(app, path.Join(dir, "package.json"), &p) != nil || len(p.OptionalDependencies) > 0 {
			continue
		}
		if !slices.ContainsFunc(app.subtree(dir).entries(), func(e archive.Entry) bool { return path.Ext(e.Name) == ".node" }) {
			return dir
		}
	}
	return ""
}

// isPackageManagerStateFile reports whether a file is a package manager's internal state. Bundles omit these
// files, because they contain timestamps or links into the toolchain.
func isPackageManagerStateFile(name string) bool {
	name = "/" + name
	return slices.ContainsFunc([]string{
		"/node_modules/.package-lock.json", "/node_modules/.cache/", "/node_modules/.modules.yaml", "/node_modules/.pnpm-workspace-state",
		"/node_modules/.yarn-integrity", "/.yarn/install-state.gz", "/build/node_gyp_bins/",
	}, func(part string) bool { return strings.Contains(name, part) })
}
