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
	"github.com/mesh-control/mesh/internal/project/buildrules"
)

const (
	pnpmLock      = "pnpm-lock.yaml"
	pnpmWorkspace = "pnpm-workspace.yaml"
	yarnLock      = "yarn.lock"
	remedyNPMLock = "run npm install and commit package-lock.json"
)

var nodeLockFiles = []string{"npm-shrinkwrap.json", "package-lock.json", pnpmLock, yarnLock, "bun.lock", "bun.lockb"}

// detectPackageManager infers the project's package manager from its lock file. If the project has no lock
// file, or has both a pnpm and a Yarn lock file, it uses the one that package.json names.
func (n *nodeProject) detectPackageManager() string {
	named, _ := n.rootPkg.Manager()
	switch {
	case n.hasNPMLock() || !n.needsDependencyInstall():
		return "npm"
	case n.hasFileInWorkspaceRoot(yarnLock) && (named == "yarn" || !n.hasFileInWorkspaceRoot(pnpmLock)):
		return "yarn"
	case n.hasFileInWorkspaceRoot(pnpmLock):
		return "pnpm"
	case n.hasFileInWorkspaceRoot("bun.lock") || n.hasFileInWorkspaceRoot("bun.lockb"):
		return "bun"
	case n.workspace != "" && n.hasFileInWorkspaceRoot(pnpmWorkspace):
		return "pnpm"
	}
	return cmp.Or(named, "npm")
}

func (n *nodeProject) needsDependencyInstall() bool {
	return n.hasNPMLock() || ((len(n.pkg.AllDependencies()) > 0 || n.inWorkspace()) && !n.isVendored())
}

func (n *nodeProject) installInputs() buildrules.NodeInputs {
	src := n.tree.subtree(n.root)
	return buildrules.ReadNodeInputs(slices.Sorted(maps.Keys(src)), func(name string) string {
		text, _ := src.read(name) // the installation reports an unreadable file
		return string(text)
	})
}

// shouldRunPrepareScript reports whether the build should run the "prepare" script in package.json. A script
// that installs git hooks, as most do, is not run.
func (n *nodeProject) shouldRunPrepareScript() bool {
	script := n.pkg.Scripts["prepare"]
	return script != "" && !buildrules.InstallsGitHooks(script)
}

func (n *nodeProject) hasInstallScript() bool {
	s := n.pkg.Scripts
	return s["preinstall"]+s["install"]+s["postinstall"] != "" || n.shouldRunPrepareScript() || n.tree.hasFile(path.Join(n.Dir, "binding.gyp"))
}

func (n *nodeProject) addInstallAndBuildSteps(j *Job, at Place) error {
	switch name := n.detectPackageManager(); name {
	case "npm":
		return n.addNPMSteps(j, at)
	case "pnpm", "yarn":
		return n.addPnpmOrYarnSteps(j, name, at)
	default:
		return fault.Failed(ReasonSource, "use a Dockerfile, or commit a lock file of npm, pnpm or Yarn",
			"the project uses %s, a package manager that bundles do not support", name)
	}
}

func (n *nodeProject) npmEnvironment(at Place) []string {
	env := []string{
		"npm_config_cache=" + at.Cache("npm"), "npm_config_userconfig=" + at.Home + "/.npmrc", "npm_config_globalconfig=" + at.Home + "/npmrc.global",
		"npm_config_logs_dir=" + at.Tmp + "/npm-logs",
		"npm_config_update_notifier=false", "npm_config_audit=false", "npm_config_fund=false", "npm_config_loglevel=warn", "npm_config_yes=true",
	}
	if !n.allowsNetwork() {
		// Override the project's .npmrc, which could otherwise make npm run arbitrary code while fetching.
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

// wrapCommandWithNodeHeaders wraps a command in a shell script that makes node-gyp use the image's Node
// headers instead of downloading them.
func wrapCommandWithNodeHeaders(args ...string) []string {
	const script = `p=$(command -v node); p=${p%/bin/node}; [ -f "$p/include/node/node.h" ] && export npm_config_nodedir="$p"; exec "$@"`
	return append([]string{"/bin/sh", "-c", script, "sh"}, args...)
}

// readNPMLock reads and validates npm's lock file. It returns an empty packageLock if the project has none.
func (n *nodeProject) readNPMLock(j *Job) (packageLock, error) {
	if !n.needsDependencyInstall() {
		return packageLock{}, nil
	}
	if !n.hasNPMLock() {
		names := cmp.Or(strings.Join(slices.Sorted(maps.Keys(n.pkg.AllDependencies())), ", "), "its workspaces")
		return packageLock{}, j.allowUnlockedDependencies(fault.Failed(ReasonNotLocked, remedyNPMLock,
			"package.json depends on %s, and there is no package-lock.json", names))
	}
	src := n.tree.subtree(n.root)
	lock, err := decodeNPMLock(src)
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
	return lock, j.allowUnlockedDependencies(lock.checkHashes(src))
}

func (n *nodeProject) addNPMSteps(j *Job, at Place) error {
	lock, err := n.readNPMLock(j)
	if err != nil {
		return err
	}
	env, unlocked, builds := n.npmEnvironment(at), j.NeedsSandbox != nil, n.buildDirectories()
	n.keepsBaseEnvironment = !n.usesDefaultBaseImage() && !unlocked && n.Dir == "" && (n.OwnStart || n.command == "")
	development := len(builds) > 0 || n.needsDevDependencies() || (n.Sandbox && n.hasInstallScript())
	inputs := n.installInputs()
	if n.needsDependencyInstall() {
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
		if !inputs.FetchNeedsSource {
			j.runBeforeSource(n.tree, n.root, inputs.Paths)
		}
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
		run("run install scripts", n.root, wrapCommandWithNodeHeaders("npm", "rebuild", "--foreground-scripts")...)
		if !inputs.NeedsSource() {
			j.runBeforeSource(n.tree, n.root, inputs.Paths)
		}
	} else if len(scripted) > 0 {
		j.addWarning("skipped the install scripts of %s: they require BuildKit with network access turned on", strings.Join(scripted, ", "))
	}
	if n.Sandbox && n.shouldRunPrepareScript() {
		run(`run the script "prepare"`, n.Dir, "npm", "run", "prepare")
	}
	n.addSkipMigrationStep(j, env)
	for _, dir := range builds {
		j.RunsCode = `the script "build" of its package.json`
		run(`run the script "build"`, dir, "npm", "run", "build")
		build := &j.Steps[len(j.Steps)-1]
		build.Env, build.Private = n.buildScriptEnv(env), n.Private
	}
	if n.needsDependencyInstall() && development && n.shouldPruneDevDependencies() {
		run("remove development dependencies", n.root, "npm", "prune", "--omit=dev", "--ignore-scripts")
	}
	return nil
}

// addSkipMigrationStep edits the script "build", so that the package manager still runs "prebuild" and "postbuild" around it.
func (n *nodeProject) addSkipMigrationStep(j *Job, env []string) {
	if build, migration := buildrules.CutMigration(n.pkg.Scripts); n.SkipMigration && migration != "" {
		j.Steps = append(j.Steps, Step{What: "skip the migration", Dir: n.Dir, Env: env, Args: []string{"npm", "pkg", "set", "scripts.build=" + build}})
	}
}

func (n *nodeProject) shouldPruneDevDependencies() bool {
	return len(n.pkg.DevDependencies) > 0 && !n.needsDevDependencies()
}

// packageManager holds the commands and environment for one version of pnpm or Yarn.
type packageManager struct {
	spec           string // npm package to install, such as "pnpm@9"
	install, prune []string
	frozen         string // flag that forbids changing the lock file
	env            []string
}

var yarnLockVersion = regexp.MustCompile(`(?m)^__metadata:\s+version:\s*(\d+)`)

// declaredManagerVersion returns the version or range that package.json sets for the named package manager, or "".
func (n *nodeProject) declaredManagerVersion(name string) string {
	if named, version := n.rootPkg.Manager(); named == name {
		return version
	}
	return ""
}

func (n *nodeProject) configurePnpm(lock []byte, at Place) packageManager {
	version := "9" // the last pnpm version that runs install scripts without an allow-list
	if n.hasFileInWorkspaceRoot(pnpmWorkspace) {
		version = "10" // the first pnpm version that reads settings from pnpm-workspace.yaml
	}
	m := packageManager{
		spec: "pnpm@" + buildrules.PnpmVersion(n.declaredManagerVersion("pnpm"), string(lock), version),
		// pnpm 12.0 to 12.3 refuse --prod=false.
		install: []string{"pnpm", "install", "--config.production=false"}, frozen: "--frozen-lockfile",
	}
	settings := []string{"store_dir=" + at.Cache("npm") + "/pnpm", "package_import_method=copy", "confirm_modules_purge=false"}
	if at.Proxy != "" {
		settings = append(settings, "registry="+at.Proxy)
	}
	for _, setting := range settings { // pnpm 11 changed the prefix
		m.env = append(m.env, "npm_config_"+setting, "pnpm_config_"+setting)
	}
	m.prune = []string{"pnpm", "prune", "--prod", "--config.ignore-scripts=true"}
	if workspace, _ := n.tree.read(path.Join(n.root, pnpmWorkspace)); bytes.Contains(workspace, []byte("packages:")) {
		m.prune = nil // pnpm prune would remove the dependencies of workspace members
	}
	return m
}

func (n *nodeProject) configureYarn(lock []byte, at Place) packageManager {
	version := "1"
	if m := yarnLockVersion.FindSubmatch(lock); m != nil {
		// Choose the Yarn version that matches the lock file's format, because yarn install --immutable fails
		// otherwise.
		version = cmp.Or(map[string]string{"4": "2", "5": "3.1", "6": "3", "8": "4.9"}[string(m[1])], "4")
	}
	if declared := n.declaredManagerVersion("yarn"); buildrules.IsExactVersion(declared) {
		version = declared
	}
	major, _, _ := strings.Cut(version, ".")
	if major == "1" {
		// Yarn 1 downloads from the URLs in yarn.lock and ignores the registry setting, so point those URLs
		// at the mirror.
		if name := path.Join(n.root, yarnLock); n.tree.hasFile(name) && at.Proxy != "" {
			n.tree.addFile(name, publicRegistry.ReplaceAllLiteralString(string(lock), `resolved "`+strings.TrimSuffix(at.Proxy, "/")+"/"))
		}
		return packageManager{
			spec:    "yarn@" + version,
			install: []string{"yarn", "install", "--non-interactive", "--production=false"}, frozen: "--frozen-lockfile",
			prune: []string{"yarn", "install", "--non-interactive", "--production", "--pure-lockfile", "--ignore-scripts", "--prefer-offline"},
			env:   []string{"YARN_CACHE_FOLDER=" + at.Cache("npm") + "/yarn"},
		}
	}
	m := packageManager{
		spec: "@yarnpkg/cli-dist@" + version, install: []string{"yarn", "install"}, frozen: "--immutable",
		env: []string{"YARN_NODE_LINKER=node-modules", "YARN_ENABLE_TELEMETRY=0", "YARN_GLOBAL_FOLDER=" + at.Cache("npm") + "/berry"},
	}
	if at.Proxy != "" {
		m.env = append(m.env, "YARN_NPM_REGISTRY_SERVER="+at.Proxy, "YARN_UNSAFE_HTTP_WHITELIST="+hostnameFromURL(at.Proxy))
	}
	// Remove devDependencies after the build. Skip this on Yarn 2 and 3, where the command needs a plugin.
	// Also skip it if the project has install scripts, which Yarn 4 would run again.
	if major != "2" && major != "3" && !n.hasInstallScript() {
		m.prune = []string{"yarn", "workspaces", "focus", "--all", "--production"}
	}
	return m
}

var publicRegistry = regexp.MustCompile(`resolved "https://registry\.(yarnpkg\.com|npmjs\.org)/`)

func hostnameFromURL(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// addPnpmOrYarnSteps adds the steps that install pnpm or Yarn and build the project with it. Both tools run
// project code while they download packages, so they always need BuildKit's isolation.
func (n *nodeProject) addPnpmOrYarnSteps(j *Job, name string, at Place) error {
	describe, file := n.configurePnpm, pnpmLock
	if name == "yarn" {
		describe, file = n.configureYarn, yarnLock
	}
	lock, err := n.tree.read(path.Join(n.root, file))
	if err != nil {
		return err
	}
	m := describe(lock, at)
	j.markNeedsBuildKit(ReasonSource, remedyNPMLock, "%s runs project code while it downloads packages", name)
	if n.hasFileInWorkspaceRoot(file) {
		m.install = append(m.install, m.frozen)
		for _, dependency := range slices.Sorted(maps.Keys(n.pkg.Dependencies)) {
			if !n.inWorkspace() && !bytes.Contains(lock, []byte(dependency)) {
				return fault.Failed(ReasonNotLocked, "run "+name+" install and commit "+file, "%s is out of date: it lacks %s", file, dependency)
			}
		}
	} else {
		j.warnUnlockedDependencies("there is no "+file, "run "+name+" install and commit "+file)
	}
	env := mergeEnv(n.npmEnvironment(at), m.env)
	j.Steps = append(j.Steps,
		Step{
			What: "install " + name, Env: n.npmEnvironment(at), Network: true, Secrets: true, Apart: true,
			Args: []string{"npm", "install", "--global", "--prefix", path.Join(at.Home, toolsDirectory), m.spec},
		},
		Step{What: "install dependencies", Dir: n.root, Env: env, Network: true, Secrets: true, Args: wrapCommandWithNodeHeaders(m.install...)})
	j.Install.Steps = 1 // the package manager itself needs no file
	if inputs := n.installInputs(); !inputs.NeedsSource() {
		j.runBeforeSource(n.tree, n.root, inputs.Paths)
	}
	n.addSkipMigrationStep(j, env)
	// With Yarn, the build script also gets the build secrets: every Yarn command fails if its configuration
	// refers to an unset environment variable.
	for _, dir := range n.buildDirectories() {
		j.Steps = append(j.Steps, Step{
			What: `run the script "build"`, Dir: dir, Env: n.buildScriptEnv(env), Private: n.Private, Network: true,
			Secrets: name == "yarn", Args: []string{name, "run", "build"},
		})
	}
	if n.shouldPruneDevDependencies() && m.prune != nil {
		j.Steps = append(j.Steps, Step{
			What: "remove development dependencies", Dir: n.root, Env: env, Network: true,
			Secrets: true, Args: wrapCommandWithNodeHeaders(m.prune...),
		})
	}
	return nil
}
