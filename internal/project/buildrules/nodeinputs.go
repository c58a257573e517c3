package buildrules

import (
	"encoding/json"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/textfile"
)

// NodeInputs describes what npm, pnpm, Yarn or Bun reads when it installs a project's packages.
type NodeInputs struct {
	// Paths lists the manifests, lock files, settings and patches, as files and directories.
	Paths []string
	// FetchNeedsSource means that even an installation without scripts reads other files.
	FetchNeedsSource bool
	// ScriptsNeedSource means that an install script may read other files.
	ScriptsNeedSource bool
}

// NeedsSource reports whether a complete installation reads more than Paths.
func (n NodeInputs) NeedsSource() bool { return n.FetchNeedsSource || n.ScriptsNeedSource }

// nodeInputPatterns matches the inputs in a project's root. The last are the settings of packages with install scripts.
var nodeInputPatterns = []string{
	"package*.json", "npm-shrinkwrap.json", "pnpm-*.yaml", ".pnpmfile.*", "yarn.lock", ".yarn", "bun.lock*", "bunfig.toml", "patches",
	".husky", ".*rc", ".*rc.*", "puppeteer.config.*",
}

var (
	gitHooks = regexp.MustCompile(`husky|lefthook|git-hooks|\bgit\s`)
	// localSetting matches a dependency, override or setting that makes a package manager read a package from the source.
	localSetting = regexp.MustCompile(`["'\s](file|link|portal|exec):[^\s]|"injected"|(?i:inject-?workspace)|offline-mirror`)
	localVersion = regexp.MustCompile(`^[./]|^[^:]+\.(tgz|tar|tar\.gz)$`)
)

// InstallsGitHooks reports whether a script of package.json sets up a developer's checkout.
func InstallsGitHooks(script string) bool { return gitHooks.MatchString(script) }

// ReadNodeInputs selects the inputs among a project's sorted files. read returns one of them, or "".
func ReadNodeInputs(files []string, read func(name string) string) (inputs NodeInputs) {
	workspace := ReadWorkspace(read)
	inputs.FetchNeedsSource = localSetting.MatchString(read("pnpm-workspace.yaml") + read(".npmrc") + read(".yarnrc"))
	for _, name := range files {
		top, _, _ := strings.Cut(name, "/")
		base := path.Base(name)
		switch {
		case strings.Contains("/"+name, "/node_modules/"): // the source would overwrite the installed packages
			inputs.FetchNeedsSource = true
		case base == "package.json" && workspace != nil, name == "package.json":
			inputs.Paths = append(inputs.Paths, name)
			if name == base || workspace.Has(path.Dir(name)) {
				inputs.addManifest(read(name), name != base)
			}
		case base == "binding.gyp", path.Ext(name) == ".prisma": // Prisma's script succeeds without its schema, but generates no client
			inputs.ScriptsNeedSource = true
		case isNodeInput(top):
			inputs.Paths = append(inputs.Paths, top)
		case base == ".npmrc", path.Ext(name) == ".patch":
			inputs.Paths = append(inputs.Paths, name)
		}
	}
	inputs.Paths = slices.Compact(inputs.Paths)
	return inputs
}

// isNodeInput reports whether one of nodeInputPatterns matches a path.
func isNodeInput(name string) bool {
	return slices.ContainsFunc(nodeInputPatterns, func(pattern string) bool {
		matches, _ := path.Match(pattern, name) // the patterns are valid
		return matches
	})
}

func (n *NodeInputs) addManifest(text string, isMember bool) {
	var pkg struct {
		Scripts, Dependencies, DevDependencies, OptionalDependencies map[string]string
		Bin                                                          any
	}
	if err := json.Unmarshal(textfile.ToUTF8([]byte(text)), &pkg); err != nil { // the installation reports it
		n.FetchNeedsSource = true
		return
	}
	scripts := pkg.Scripts
	prepares := scripts["prepare"] != "" && (!InstallsGitHooks(scripts["prepare"]) || strings.ContainsAny(scripts["prepare"], "&;"))
	if prepares || scripts["preinstall"]+scripts["install"]+scripts["postinstall"]+scripts["prepublish"] != "" {
		n.ScriptsNeedSource = true
	}
	// npm prepares a member even with --ignore-scripts, and links only the programs that exist.
	isBuiltMember := isMember && (prepares || pkg.Bin != nil)
	n.FetchNeedsSource = n.FetchNeedsSource || isBuiltMember || localSetting.MatchString(text)
	for _, versions := range []map[string]string{pkg.Dependencies, pkg.DevDependencies, pkg.OptionalDependencies} {
		for _, version := range versions {
			n.FetchNeedsSource = n.FetchNeedsSource || localVersion.MatchString(version)
		}
	}
}
