package compile

import (
	"cmp"
	_ "embed"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
)

var python = language{
	file: "pyproject.toml", caches: []string{"pip"}, path: []string{"/usr/local/bin"},
	versionCommands: [][]string{{"python3", "-c", "import platform; print(platform.python_version())"}},
	parseVersion:    func(lines []string) (string, error) { return joinToolVersions(lines, "python") },
	plan:            planPythonBuild,

	components: listPythonDependencies,
}

const (
	requirements = "requirements.txt"
	wheels       = "wheels" // directory of vendored wheels, which pip uses instead of the package index
	mainFile     = "__main__.py"
	// generatedDirectory holds the scripts and requirements files that the builder adds to the project's
	// source.
	generatedDirectory = ".mesh-build"
	wheelReport        = ".mesh-wheels.json"
)

//go:embed install_wheels.py
var installWheels string

// pythonProject is a project and the dependencies to install for it.
type pythonProject struct {
	Options
	format.Pyproject
	tree, src sourceFiles
	hashed    string   // path of a requirements file in which every requirement has a hash
	unhashed  []string // pip arguments for the requirements that have no hash
	listed    []string // the lines of requirements.txt and its includes, unless the project is locked
	options   []string // pip options such as --find-links and --extra-index-url
	required  []string // names of the packages that must be installed for the build to succeed
	offline   bool     // every dependency is vendored, so pip needs no network
	// zipapp is true if dependencies are installed next to the project's Python modules, so that `python3
	// DIR` runs the application without PYTHONPATH.
	zipapp bool
}

func planPythonBuild(tree sourceFiles, o Options, at Place) (*Job, error) {
	p := &pythonProject{Options: o, tree: tree, src: tree.subtree(o.Dir)}
	if err := decodeTOML(p.src, "pyproject.toml", &p.Pyproject); err != nil {
		return nil, err
	}
	p.offline = p.src.hasDir(wheels)
	j := &Job{}
	if err := p.loadDependencies(j, at); err != nil {
		return nil, err
	}
	product, err := p.arrangeProjectFiles()
	if err != nil {
		return nil, err
	}
	j.Unclear = product.Unclear
	j.Finish = func([]archive.Entry) (Product, error) { return product, nil }
	if p.hashed != "" || p.unhashed != nil {
		p.addPipSteps(j, at)
		if inputs, enough := p.installInputs(); enough {
			j.runBeforeSource(tree, ".", inputs)
		}
		j.Finish = func(collected []archive.Entry) (Product, error) {
			return p.addPipPackagesToBundle(product, newSourceFiles(collected))
		}
	} else if missing := p.formatMissingPackageNames(nil); missing != "" {
		return nil, fault.Failed(ReasonSource, "add it to "+requirements, "the start command needs %s, but the project declares no dependencies", missing)
	}
	return j, nil
}

// loadDependencies determines what pip must install. It prefers a requirements.txt with hashes, then uv.lock,
// then poetry.lock, and falls back to the project's unlocked requirements.
func (p *pythonProject) loadDependencies(j *Job, at Place) error {
	p.addRequirements(p.Project.Dependencies)
	for name, spec := range p.Tool.Poetry.Dependencies {
		if _, unconditional := spec.(string); unconditional && name != "python" {
			p.addRequirements([]string{name})
		}
	}
	data, err := p.src.read(requirements)
	if err != nil {
		return err
	}
	unlocked, listed := checkRequirementsPinned(data), slices.Collect(logicalLines(data))
	if unlocked == nil && len(listed) > 0 {
		p.hashed = path.Join(p.Dir, requirements)
		return p.checkLockHasRequiredPackages(requirements, "run pip-compile --generate-hashes", listed)
	}
	if root, ok := p.tree.nearestDirWith(p.Dir, uvLock); ok {
		return p.convertLockToRequirements(j, at, path.Join(root, uvLock), "run uv lock", p.readUVLock)
	}
	if p.src.hasFile(poetryLock) {
		return p.convertLockToRequirements(j, at, path.Join(p.Dir, poetryLock), "run poetry lock", p.readPoetryLock)
	}
	return p.useUnlockedRequirements(j, unlocked)
}

func (p *pythonProject) addRequirements(lines []string) {
	for _, line := range lines {
		if name := unconditionalPackageName(line); name != "" {
			p.required = append(p.required, name)
		}
	}
}

// formatMissingPackageNames returns the comma-separated names of the required packages that are missing from
// lines, a list of pip requirements.
func (p *pythonProject) formatMissingPackageNames(lines []string) string {
	missing := map[string]bool{}
	for _, name := range p.required {
		missing[name] = true
	}
	for _, line := range lines {
		delete(missing, requirementPackageName(line))
	}
	return strings.Join(slices.Sorted(maps.Keys(missing)), ", ")
}

func (p *pythonProject) checkLockHasRequiredPackages(file, remedy string, lines []string) error {
	if missing := p.formatMissingPackageNames(lines); missing != "" {
		return fault.Failed(ReasonNotLocked, remedy+" and commit "+file, "%s is out of date: it lacks %s, which pyproject.toml depends on", file, missing)
	}
	return nil
}

// useUnlockedRequirements configures pip to install the dependencies in requirements.txt and pyproject.toml,
// for a project without a lock file.
func (p *pythonProject) useUnlockedRequirements(j *Job, cause error) error {
	lines, err := readRequirements(p.tree, p.Dir, path.Join(p.Dir, requirements))
	if err != nil {
		return err
	}
	if cause != nil {
		p.unhashed = []string{"-r", requirements}
	}
	declared := slices.DeleteFunc(slices.Clone(p.Project.Dependencies), func(d string) bool {
		return slices.ContainsFunc(lines, func(line string) bool { return requirementPackageName(line) == requirementPackageName(d) })
	})
	p.listed = lines
	p.addRequirements(lines)
	switch {
	case len(declared) > 0:
		p.unhashed = slices.Concat(p.unhashed, []string{"--"}, declared)
		cause = cmp.Or(cause, fault.Failed(ReasonNotLocked, remedyPython,
			"pyproject.toml depends on %s, and there is no lock file", strings.Join(declared, ", ")))
	case cause != nil:
	case p.needsBuildBackend():
		p.unhashed, p.offline = []string{"."}, false
		cause = fault.Failed(ReasonNotLocked, remedyPython, "the project's dependencies can be listed only by running its build backend")
	case p.src.hasFile("Pipfile") && !p.src.hasFile(requirements):
		return fault.Failed(ReasonSource, "run pipenv requirements --hash > requirements.txt and commit it", "bundles do not support Pipfile")
	default:
		return nil
	}
	if !p.offline {
		return j.allowUnlockedDependencies(cause)
	}
	j.warnUnlockedDependencies(cause.Error(), remedyPython)
	j.RunsCode = "requirements without hashes can name source packages"
	return nil
}

// needsBuildBackend reports whether listing the project's dependencies requires running its build backend,
// such as setuptools or Poetry.
func (p *pythonProject) needsBuildBackend() bool {
	for _, name := range []string{"setup.py", "setup.cfg"} {
		if data, _ := p.src.read(name); strings.Contains(string(data), "install_requires") {
			return true
		}
	}
	return len(p.required) > 0 || len(p.Tool.Poetry.Dependencies) > 1 || (slices.Contains(p.Project.Dynamic, "dependencies") && !p.src.hasFile(requirements))
}

// addPipSteps adds the steps that download or build all dependencies as wheels and then unpack them.
func (p *pythonProject) addPipSteps(j *Job, at Place) {
	env := []string{
		"PIP_DISABLE_PIP_VERSION_CHECK=1", "PIP_NO_INPUT=1", "PIP_CONFIG_FILE=/dev/null", "PIP_ROOT_USER_ACTION=ignore",
		"PIP_CACHE_DIR=" + at.Cache("pip"), "PYTHONDONTWRITEBYTECODE=1", "PYTHONNOUSERSITE=1", "PIP_PROGRESS_BAR=off",
	}
	if at.Proxy != "" {
		env = append(env, "PIP_INDEX_URL="+at.Proxy)
	}
	if strings.HasPrefix(at.Proxy, "http://") { // pip ignores an HTTP index unless its host is marked as trusted
		env = append(env, "PIP_TRUSTED_HOST="+hostnameFromURL(at.Proxy))
	}
	if at.Certificates != "" {
		env = append(env, "PIP_CERT="+at.Certificates)
	}
	uncached := append(slices.Clone(env), "PIP_NO_CACHE_DIR=1")
	collected, target := path.Join(at.Tmp, wheels), p.pipPlatformFlags()
	// Run Python in isolated mode (-I), so that the project's files cannot shadow the Python modules that pip
	// imports.
	pip := slices.Concat([]string{"python3", "-I", "-m", "pip", "download", "--only-binary=:all:", "-d", collected}, target)
	if p.allowsNetwork() && target == nil {
		pip = []string{"python3", "-I", "-m", "pip", "wheel", "--prefer-binary", "-w", collected}
	}
	pip = append(pip, p.options...)
	if p.src.hasDir(wheels) {
		pip = append(pip, "--find-links", path.Join(at.Src, p.Dir, wheels))
	}
	fetch := Step{What: "fetch dependencies", Dir: p.Dir, Env: env, Network: !p.offline, Caches: !p.offline, Secrets: true}
	if p.offline {
		pip, fetch.Env = append(pip, "--no-index"), uncached
	}
	if p.hashed != "" {
		fetch.Apart, fetch.Args = true, slices.Concat(pip, []string{"--require-hashes", "--no-deps", "-r", path.Join(at.Src, p.hashed)})
		j.Steps = append(j.Steps, fetch)
	}
	if p.unhashed != nil {
		fetch.Apart, fetch.Args = false, slices.Concat(pip, p.unhashed)
		j.Steps = append(j.Steps, fetch)
	}
	script := path.Join(generatedDirectory, "install_wheels.py")
	p.tree.addFile(script, installWheels)
	j.Collect = at.Out
	j.Steps = append(j.Steps, Step{
		What: "unpack dependencies", Apart: true, Env: uncached,
		Args: append([]string{"python3", "-I", path.Join(at.Src, script), collected, at.Out, wheelReport}, target...),
	})
}

// pipPlatformFlags returns the flags that make pip choose wheels for the base image's Python version and C
// library. By default, pip would choose wheels for the environment in which pip runs.
func (p *pythonProject) pipPlatformFlags() []string {
	var options []string
	if p.Runtime.Version != "" {
		options = append(options, "--python-version="+p.Runtime.Version)
	}
	if p.Runtime.Musl {
		machine := cmp.Or(map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[p.arch()], p.arch())
		options = append(options, "--platform=musllinux_1_2_"+machine, "--platform=musllinux_1_1_"+machine)
	}
	return options
}
