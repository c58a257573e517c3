package compile

import (
	"bytes"
	"cmp"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
)

const (
	pnpmLock      = "pnpm-lock.yaml"
	pnpmWorkspace = "pnpm-workspace.yaml"
	yarnLock      = "yarn.lock"
	remedyNPMLock = "run npm install and commit package-lock.json"
)

var nodeLockFiles = []string{"npm-shrinkwrap.json", "package-lock.json", pnpmLock, yarnLock, "bun.lock", "bun.lockb"}

// managerName chooses the package manager by its lock file. "packageManager" decides between
// pnpm and Yarn, and when there is no lock file.
func (n *nodeProject) managerName() string {
	named, _, _ := strings.Cut(n.rootPkg.Manager, "@")
	switch {
	case n.hasNPMLock() || !n.needsInstall():
		return "npm"
	case n.hasRootFile(yarnLock) && (named == "yarn" || !n.hasRootFile(pnpmLock)):
		return "yarn"
	case n.hasRootFile(pnpmLock):
		return "pnpm"
	case n.hasRootFile("bun.lock") || n.hasRootFile("bun.lockb"):
		return "bun"
	}
	return cmp.Or(named, "npm")
}

func (n *nodeProject) needsInstall() bool {
	return n.hasNPMLock() || (len(n.pkg.allDependencies()) > 0 || n.inWorkspace()) && !n.isVendored()
}

var gitHooks = regexp.MustCompile(`husky|lefthook|git-hooks|\bgit\s`)

// hasPrepareBuild reports whether the "prepare" script builds the package. Most only install git hooks.
func (n *nodeProject) hasPrepareBuild() bool {
	script := n.pkg.Scripts["prepare"]
	return script != "" && !gitHooks.MatchString(script)
}

func (n *nodeProject) hasInstallScript() bool {
	s := n.pkg.Scripts
	return s["preinstall"]+s["install"]+s["postinstall"] != "" || n.hasPrepareBuild() || n.tree.has(path.Join(n.Dir, "binding.gyp"))
}

func (n *nodeProject) addSteps(j *Job, at Place) error {
	switch name := n.managerName(); name {
	case "npm":
		return n.addNPMSteps(j, at)
	case "pnpm", "yarn":
		return n.addManagerSteps(j, name, at)
	default:
		return fault.Failed(ReasonSource, "use a Dockerfile, or commit a lock file of npm, pnpm or Yarn",
			"the project uses %s, whose lock file bundles do not support", name)
	}
}

func (n *nodeProject) environment(at Place) []string {
	env := []string{
		"npm_config_cache=" + at.Cache("npm"), "npm_config_userconfig=" + at.Home + "/.npmrc", "npm_config_globalconfig=" + at.Home + "/npmrc.global",
		"npm_config_logs_dir=" + at.Tmp + "/npm-logs",
		"npm_config_update_notifier=false", "npm_config_audit=false", "npm_config_fund=false", "npm_config_loglevel=warn", "npm_config_yes=true",
	}
	if !n.allowsNetwork() {
		// These override the source's .npmrc, which could name a program to run while fetching.
		env = append(env, "npm_config_git=/nonexistent/git", "npm_config_install_links=false")
	}
	if n.Runtime.Musl {
		env = append(env, "npm_config_libc=musl")
	}
	if at.Proxy != "" {
		env = append(env, "npm_config_registry="+at.Proxy)
	}
	if at.Certificates != "" {
		env = append(env, "NODE_EXTRA_CA_CERTS="+at.Certificates)
	}
	return env
}

// withNodeHeaders runs a command so that node-gyp uses the image's Node headers instead of downloading them.
func withNodeHeaders(args ...string) []string {
	const script = `p=$(command -v node); p=${p%/bin/node}; [ -f "$p/include/node/node.h" ] && export npm_config_nodedir="$p"; exec "$@"`
	return append([]string{"/bin/sh", "-c", script, "sh"}, args...)
}

// readNPMLock returns an empty lock if the project has none.
func (n *nodeProject) readNPMLock(j *Job) (packageLock, error) {
	if !n.needsInstall() {
		return packageLock{}, nil
	}
	if !n.hasNPMLock() {
		names := cmp.Or(strings.Join(slices.Sorted(maps.Keys(n.pkg.allDependencies())), ", "), "its workspaces")
		return packageLock{}, j.allowUnlocked(fault.Failed(ReasonNotLocked, remedyNPMLock,
			"package.json depends on %s, and there is no package-lock.json", names))
	}
	src := n.tree.subtree(n.root)
	lock, err := decodeLock(src)
	if err != nil {
		return lock, err
	}
	missing := n.missingDependencies(func(name string) bool {
		_, ok := lock.Packages[strings.TrimPrefix(name, n.root+"/")]
		return ok
	})
	if len(missing) > 0 {
		return lock, fault.Failed(ReasonNotLocked, remedyNPMLock, "%s is out of date: it lacks %s", npmLockFileName(src), strings.Join(missing, ", "))
	}
	return lock, j.allowUnlocked(lock.checkHashes(src))
}

func (n *nodeProject) addNPMSteps(j *Job, at Place) error {
	lock, err := n.readNPMLock(j)
	if err != nil {
		return err
	}
	env, unlocked, builds := n.environment(at), j.NeedsSandbox != nil, n.pkg.Scripts["build"] != ""
	n.preferMain = !n.usesDefaultBase() && !unlocked && n.Dir == ""
	development := builds || n.needsDevDependencies() || n.Sandbox && n.hasInstallScript()
	if n.needsInstall() {
		fetch := Step{What: "fetch dependencies", Dir: n.root, Env: env, Network: unlocked || lock.needsDownload(), Caches: true, Secrets: true}
		fetch.Args = []string{"npm", "ci", "--ignore-scripts", "--omit=dev"}
		if !n.hasNPMLock() {
			fetch.Args[1] = "install"
		}
		if development {
			fetch.Args[3] = "--include=dev"
		}
		if !fetch.Network {
			fetch.Args = append(fetch.Args, "--offline")
		}
		j.Steps = append(j.Steps, fetch)
	}
	if !n.allowsNetwork() {
		env = mergeEnv(env, []string{"npm_config_cache=" + at.Tmp + "/npm", "npm_config_offline=true"})
	}
	run := func(what, dir string, args ...string) {
		j.Steps = append(j.Steps, Step{What: what, Dir: dir, Args: args, Env: env, Network: n.allowsNetwork()})
	}
	scripted := lock.packagesWithInstallScripts(development)
	if n.hasInstallScript() {
		scripted = append(scripted, "the project")
	}
	if n.Sandbox && (unlocked || len(scripted) > 0) {
		run("run install scripts", n.root, withNodeHeaders("npm", "rebuild", "--foreground-scripts")...)
	} else if len(scripted) > 0 {
		j.warn("skipped the install scripts of %s: they run only with BuildKit and its step network on", strings.Join(scripted, ", "))
	}
	if n.Sandbox && n.hasPrepareBuild() {
		run(`run the script "prepare"`, n.Dir, "npm", "run", "prepare")
	}
	if builds {
		j.RunsCode = `the script "build" of its package.json`
		run(`run the script "build"`, n.Dir, "npm", "run", "build")
	}
	if n.needsInstall() && development && n.shouldPruneDevDependencies() {
		run("remove development dependencies", n.root, "npm", "prune", "--omit=dev", "--ignore-scripts")
	}
	return nil
}

func (n *nodeProject) shouldPruneDevDependencies() bool {
	return len(n.pkg.Development) > 0 && !n.needsDevDependencies()
}

// nodeManager describes one generation of pnpm or Yarn.
type nodeManager struct {
	spec           string // the npm package that provides it
	install, prune []string
	frozen         string // flag that forbids changing the lock file
	env            []string
}

var (
	managerVersion  = regexp.MustCompile(`^(\w+)@(\d+\.\d+\.\d+[\w.-]*)`)
	pnpmLockVersion = regexp.MustCompile(`(?m)^lockfileVersion:\s*['"]?(\d+)`)
	yarnLockVersion = regexp.MustCompile(`(?m)^__metadata:\s+version:\s*(\d+)`)
)

// pinnedVersion returns the version in "packageManager", if it names this manager.
func (n *nodeProject) pinnedVersion(name string) string {
	if m := managerVersion.FindStringSubmatch(n.rootPkg.Manager); m != nil && m[1] == name {
		return m[2]
	}
	return ""
}

func (n *nodeProject) pnpmManager(lock []byte, at Place) nodeManager {
	version := "9" // the last one that runs install scripts without an allow-list
	if n.hasRootFile(pnpmWorkspace) {
		version = "10" // the first one that reads settings from this file
	}
	if m := pnpmLockVersion.FindSubmatch(lock); m != nil {
		version = cmp.Or(map[string]string{"5": "7", "6": "8"}[string(m[1])], version)
	}
	m := nodeManager{
		spec:    "pnpm@" + cmp.Or(n.pinnedVersion("pnpm"), version),
		install: []string{"pnpm", "install", "--prod=false"}, frozen: "--frozen-lockfile",
		env: []string{"npm_config_store_dir=" + at.Cache("npm") + "/pnpm", "npm_config_package_import_method=copy", "npm_config_confirm_modules_purge=false"},
	}
	m.prune = []string{"pnpm", "prune", "--prod", "--config.ignore-scripts=true"}
	if workspace, _ := n.tree.read(path.Join(n.root, pnpmWorkspace)); bytes.Contains(workspace, []byte("packages:")) {
		m.prune = nil // it would remove the members' packages
	}
	return m
}

func (n *nodeProject) yarnManager(lock []byte, at Place) nodeManager {
	version := "1"
	if m := yarnLockVersion.FindSubmatch(lock); m != nil {
		// An immutable install fails if Yarn would write another format.
		version = cmp.Or(map[string]string{"4": "2", "5": "3.1", "6": "3", "8": "4.9"}[string(m[1])], "4")
	}
	version = cmp.Or(n.pinnedVersion("yarn"), version)
	major, _, _ := strings.Cut(version, ".")
	if major == "1" {
		// Yarn 1 downloads from the addresses in its lock file, whatever the registry is.
		if name := path.Join(n.root, yarnLock); n.tree.has(name) && at.Proxy != "" {
			n.tree.addFile(name, publicRegistry.ReplaceAllLiteralString(string(lock), `resolved "`+strings.TrimSuffix(at.Proxy, "/")+"/"))
		}
		return nodeManager{
			spec:    "yarn@" + version,
			install: []string{"yarn", "install", "--non-interactive", "--production=false"}, frozen: "--frozen-lockfile",
			prune: []string{"yarn", "install", "--non-interactive", "--production", "--pure-lockfile", "--ignore-scripts", "--prefer-offline"},
			env:   []string{"YARN_CACHE_FOLDER=" + at.Cache("npm") + "/yarn"},
		}
	}
	m := nodeManager{
		spec: "@yarnpkg/cli-dist@" + version, install: []string{"yarn", "install"}, frozen: "--immutable",
		env: []string{"YARN_NODE_LINKER=node-modules", "YARN_ENABLE_TELEMETRY=0", "YARN_GLOBAL_FOLDER=" + at.Cache("npm") + "/berry"},
	}
	if at.Proxy != "" {
		m.env = append(m.env, "YARN_NPM_REGISTRY_SERVER="+at.Proxy, "YARN_UNSAFE_HTTP_WHITELIST="+hostname(at.Proxy))
	}
	// Yarn 2 and 3 prune only with a plugin, and Yarn 4 runs the project's install scripts again.
	if major != "2" && major != "3" && !n.hasInstallScript() {
		m.prune = []string{"yarn", "workspaces", "focus", "--all", "--production"}
	}
	return m
}

var publicRegistry = regexp.MustCompile(`resolved "https://registry\.(yarnpkg\.com|npmjs\.org)/`)

func hostname(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// addManagerSteps installs pnpm or Yarn from the npm registry and uses it. Both load code from
// the project while they fetch, so they always need the sandbox.
func (n *nodeProject) addManagerSteps(j *Job, name string, at Place) error {
	describe, file := n.pnpmManager, pnpmLock
	if name == "yarn" {
		describe, file = n.yarnManager, yarnLock
	}
	lock, err := n.tree.read(path.Join(n.root, file))
	if err != nil {
		return err
	}
	m := describe(lock, at)
	j.requireSandbox(ReasonSource, remedyNPMLock, "%s runs project code while it downloads packages", name)
	if n.hasRootFile(file) {
		m.install = append(m.install, m.frozen)
		for _, dependency := range slices.Sorted(maps.Keys(n.pkg.Dependencies)) {
			if !n.inWorkspace() && !bytes.Contains(lock, []byte(dependency)) {
				return fault.Failed(ReasonNotLocked, "run "+name+" install and commit "+file, "%s is out of date: it lacks %s", file, dependency)
			}
		}
	} else {
		j.warnUnlocked("there is no "+file, "run "+name+" install and commit "+file)
	}
	env := slices.Concat(n.environment(at), m.env)
	j.Steps = append(j.Steps,
		Step{
			What: "install " + name, Env: n.environment(at), Network: true, Secrets: true, Apart: true,
			Args: []string{"npm", "install", "--global", "--prefix", path.Join(at.Home, toolsDirectory), m.spec},
		},
		Step{What: "install dependencies", Dir: n.root, Env: env, Network: true, Secrets: true, Args: withNodeHeaders(m.install...)})
	// Yarn fails on every command if its configuration names a variable that is not set.
	if n.pkg.Scripts["build"] != "" {
		j.Steps = append(j.Steps, Step{What: `run the script "build"`, Dir: n.Dir, Env: env, Network: true, Secrets: name == "yarn", Args: []string{name, "run", "build"}})
	}
	if n.shouldPruneDevDependencies() && m.prune != nil {
		j.Steps = append(j.Steps, Step{What: "remove development dependencies", Dir: n.root, Env: env, Network: true, Secrets: true, Args: withNodeHeaders(m.prune...)})
	}
	return nil
}
