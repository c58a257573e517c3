package compile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
)

// startCommand returns the application's start command from the Procfile, or else from scripts.start in package.json.
func (n *nodeProject) startCommand() string {
	return buildrules.NodeCommand(cmp.Or(procfileCommand(n.tree.subtree(n.Dir)), "npm start"), n.pkg.Scripts, n.pkg.AllDependencies())
}

// needsDevDependencies reports whether development packages may be needed at run time, as with a
// start command of "nest start" or "node -r ts-node/register app.ts".
func (n *nodeProject) needsDevDependencies() bool {
	for name := range n.pkg.Dependencies {
		if n.pkg.DevDependencies[name] != "" { // npm treats a package in both dependencies and devDependencies as development-only
			return true
		}
	}
	loadsTypeScript := n.Entrypoints != nil && n.tree.hasFile(path.Join(n.Dir, "next.config.ts")) // next start would try to install it
	if n.Container && (loadsTypeScript || slices.ContainsFunc(n.Entrypoints, n.mayRunDevPackage)) {
		return true
	}
	return n.Container && !n.OwnStart && n.mayRunDevPackage(n.command)
}

func (n *nodeProject) mayRunDevPackage(command string) bool {
	for part := range strings.SplitSeq(command, "&&") {
		_, part = buildrules.CutAssignments(strings.TrimSpace(part))
		for i, word := range strings.Fields(part) {
			if n.refersToDevPackage(word) || (i == 0 && word != "node" && n.pkg.Dependencies[word] == "") {
				return true
			}
		}
	}
	return false
}

// refersToDevPackage reports whether an argument, such as --import=@scope/name/register or
// node_modules/.bin/vite, may refer to a development package.
func (n *nodeProject) refersToDevPackage(word string) bool {
	word = strings.Trim(word[strings.LastIndex(word, "=")+1:], `"'`)
	if _, installed, ok := strings.Cut(word, "node_modules/"); ok {
		word = installed
	}
	if program, ok := strings.CutPrefix(word, ".bin/"); ok {
		return n.pkg.Dependencies[program] == ""
	}
	return slices.ContainsFunc(pathAndAncestors(word), func(name string) bool { return n.pkg.DevDependencies[name] != "" })
}

// chooseEntrypoint decides how a container starts the Node project. In the returned Product, it sets only the
// fields for the start command, working directory and environment.
func (n *nodeProject) chooseEntrypoint(exists func(file string) bool) Product {
	dir := path.Join("/", AppDirectory, n.Dir)
	main, unclear := nodeMainFile(n.pkg)
	hasMain := unclear == "" && exists(main)
	var p Product
	if hasMain {
		p.Entrypoint = []string{"node", path.Join(dir, main)}
	}
	if n.keepsBaseEnvironment && (hasMain || n.OwnStart) {
		return p
	}
	p.WorkingDir, p.Env = dir, []string{"NODE_ENV=production", "npm_package_name=" + n.pkg.Name}
	if version, ok := n.pkg.Version.(string); ok {
		p.Env = append(p.Env, "npm_package_version="+version)
	}
	p.Path = slices.Compact([]string{path.Join(dir, "node_modules/.bin"), path.Join("/", AppDirectory, n.root, "node_modules/.bin")})
	switch file := scriptFileInCommand(n.command); {
	case file != "" && !exists(file):
		p.Entrypoint, p.Unclear = nil, fmt.Sprintf("the start command %q runs %s, which does not exist", n.command, file)
	case n.command != "":
		p.setStartCommand(n.command)
	case hasMain:
	case exists("server.js") && unclear == "": // npm's default start script
		p.Entrypoint = []string{"node", path.Join(dir, "server.js")}
	default:
		p.Unclear = cmp.Or(unclear, "there is no Procfile or scripts.start, and the entry file "+main+" does not exist")
	}
	return p
}

// entryFileExists reports whether `node file` would find something to run.
func (n *nodeProject) entryFileExists(app sourceFiles, file string) bool {
	file = path.Join(n.Dir, file)
	return slices.ContainsFunc(append(pathAndAncestors(file), file+".js", path.Join(file, "index.js"), path.Join(file, "package.json")), app.hasFile)
}

// nodeMainFile returns the package's entry point. It tries "bin" in package.json, then "main", then index.js. A
// "bin" with several entries is ambiguous and produces an error message instead.
func nodeMainFile(p format.PackageJSON) (file, errorMessage string) {
	var single string
	var several map[string]string
	if json.Unmarshal(p.Bin, &single) != nil && json.Unmarshal(p.Bin, &several) == nil {
		if len(several) > 1 {
			return "", `"bin" of package.json names several programs`
		}
		for _, only := range several {
			single = only
		}
	}
	return cmp.Or(single, p.Main, "index.js"), ""
}
