package compile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"runtime"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// Product is the output of compiling a bundle.
//
// Entrypoint is the default command for starting the bundle in a container. If no command could be detected,
// Entrypoint is nil and the Unclear field explains why.
//
// Image and ImageDigest identify the toolchain image. They are empty for a locally installed toolchain.
type Product struct {
	Entries     []archive.Entry
	Entrypoint  []string
	Unclear     string
	Image       string
	ImageDigest string

	// WorkingDir, Env and Path configure the container image. Path lists directories to prepend to the base
	// image's PATH variable.
	WorkingDir string
	Env        []string
	Path       []string
	// Components are the third-party packages that the bundle was built from.
	Components []Component
	// IsDependency, if set, reports whether an entry belongs to an installed package, which an edit of the source leaves unchanged.
	IsDependency func(name string) bool
}

// Supported languages.
const (
	Go     = buildrules.Go
	Node   = buildrules.Node
	Rust   = buildrules.Rust
	Python = buildrules.Python
	// Static is for a site whose files are served as committed. It has no toolchain, so [Languages] omits it.
	Static = buildrules.Static
)

// AppDirectory is the directory in a Node or Python bundle that contains the application.
const AppDirectory = "app"

// Reason codes for compilation failures, used in [fault.Error].
const (
	ReasonNotLocked = "DependenciesNotLocked"
	ReasonCompile   = "CompileFailed"
	ReasonSource    = "SourceUnusable"
	ReasonUntrusted = "RunsCodeOfModule"
)

// language describes how to detect and build projects in one language.
type language struct {
	file            string     // file that identifies a project, such as go.mod
	caches          []string   // names of the directories kept between compilations
	path            []string   // PATH entries of the toolchain image, in addition to /usr/bin
	versionCommands [][]string // commands that print the toolchain's version
	plan            func(tree sourceFiles, o Options, at Place) (*Job, error)
	parseVersion    func(lines []string) (string, error) // parses the output of versionCommands

	components func(source sourceFiles, p Product) ([]Component, error) // lists dependencies for the SBOM if Product.Components is nil
}

var languages = map[string]language{Go: golang, Node: node, Rust: rust, Python: python}

// Files returns a map from each project file name, such as go.mod, to its language.
func Files() map[string]string {
	files := map[string]string{}
	for name, l := range languages {
		files[l.file] = name
	}
	return files
}

// Detect maps each project file in a directory to its language, such as go.mod to Go. go.work and
// requirements.txt count only if there is no other project file. For example, a Node project may have a
// requirements.txt just for its tooling.
func Detect(exists func(name string) bool) map[string]string {
	found := Files()
	maps.DeleteFunc(found, func(file, _ string) bool { return !exists(file) })
	switch {
	case len(found) > 0:
	case exists("go.work"):
		found["go.work"] = Go
	case exists(requirements):
		found[requirements] = Python
	}
	return found
}

// Languages returns the supported languages, sorted.
func Languages() []string { return slices.Sorted(maps.Keys(languages)) }

// NeedsBase reports whether the language's bundles need a base image with an interpreter.
func NeedsBase(name string) bool { return buildrules.NeedsBase(name) }

// Caches returns the names of a language's cache directories.
func Caches(name string) []string { return languages[name].caches }

// Path returns the PATH entries of a language's toolchain image, in addition to /usr/bin.
func Path(name string) []string { return languages[name].path }

// Asks returns the commands that query a language's toolchain for its version, and the environment variables
// that make their output the same on every machine.
func Asks(name string) (commands [][]string, env []string) {
	env = slices.Clone(reproducibleEnv)
	if name == Go {
		env = append(env, goEnvironment(false, "", "readonly")...)
	}
	return languages[name].versionCommands, env
}

// Version parses the version of the named language's toolchain. outputs holds the output of each version
// command that [Asks] lists.
func Version(name string, outputs []string) (string, error) {
	return languages[name].parseVersion(outputs)
}

// Place holds the directories and download settings for compiling a bundle. Its paths are those that the
// compile commands see, which may be inside a container.
type Place struct {
	Src, Out, Home, Tmp string
	Cache               func(name string) string
	Proxy               string // package mirror; "" is the language's default
	Private             string // value of GOPRIVATE: Go modules to fetch without the proxy
	Certificates        string // CA bundle file for downloads; "" uses the system's
	// Trusted lets cgo builds use the shared Go build cache. Set it only if all projects belong to the same
	// user.
	Trusted bool
}

// Job is the plan for compiling one bundle.
type Job struct {
	Steps []Step
	// Source lists the files, including generated ones, to write to the directory [Place.Src] before the
	// first step.
	Source []archive.Entry
	// NeedsSandbox, if not nil, explains why the job can run only in BuildKit with network access enabled.
	NeedsSandbox *fault.Error
	// Unclear explains why Mesh cannot choose a default start command for the bundle. It covers only the
	// problems that are detected before compilation.
	Unclear  string
	Warnings []string
	// Collect is the directory that contains the output, within [Place.Src] or [Place.Out]. It is empty if no
	// steps run and the source is used as is.
	Collect string
	// RunsCode describes which of the project's own code runs during compilation, such as a build script. It
	// is empty if none does.
	RunsCode string
	// Finish assembles the compiled bundle from the files that the steps left in the directory [Job.Collect].
	Finish func(collected []archive.Entry) (Product, error)
	// Install describes the steps that BuildKit runs before it copies the source. The caller may reset it.
	Install Install
}

func (j *Job) addWarning(format string, args ...any) {
	j.Warnings = append(j.Warnings, fmt.Sprintf(format, args...))
}

// markNeedsBuildKit records that the job needs BuildKit, and why. If a reason is already recorded, it is
// kept.
func (j *Job) markNeedsBuildKit(reason, remedy, format string, args ...any) {
	if j.NeedsSandbox == nil {
		j.NeedsSandbox = &fault.Error{Reason: reason, Remedy: remedy, Err: fmt.Errorf(format, args...)}
	}
}

// allowUnlockedDependencies lets a build continue without a lock file. If err has [ReasonNotLocked], it
// records a warning and returns nil. The job must then run in BuildKit, because resolving unlocked
// dependencies can execute their code. Any other error is returned unchanged.
func (j *Job) allowUnlockedDependencies(err error) error {
	var unlocked *fault.Error
	if !errors.As(err, &unlocked) || unlocked.Reason != ReasonNotLocked {
		return err
	}
	j.warnUnlockedDependencies(err.Error(), unlocked.Remedy)
	j.markNeedsBuildKit(ReasonNotLocked, unlocked.Remedy, "%w", unlocked.Err)
	return nil
}

func (j *Job) warnUnlockedDependencies(cause, remedy string) {
	j.addWarning("dependencies are not fully locked: %s; the SBOM lists the resolved versions. To lock them, %s", cause, remedy)
}

// Step is one command in the compilation of a bundle. Some steps execute code from the project or its
// dependencies. Outside the BuildKit sandbox, those steps get no network access and cannot write to caches.
type Step struct {
	What    string // description for messages, such as "compile"
	Args    []string
	Env     []string
	Network bool
	Caches  bool // if true, the step may write to the build caches; otherwise they are mounted read-only
	// Apart, if true, runs the step outside the source directory, so that the tool does not load
	// configuration or code from the project.
	Apart   bool
	Dir     string   // working directory, relative to the source
	Secrets bool     // the step receives the bundle's build secrets
	Private []string // see [Options.Private]
}

// Directory returns the step's working directory.
func (s Step) Directory(at Place) string {
	if s.Apart {
		return at.Home
	}
	return path.Join(at.Src, s.Dir)
}

// reproducibleEnv is set for every step, so that the output does not depend on locale or time.
var reproducibleEnv = []string{"LANG=C", "LC_ALL=C", "TZ=UTC", "SOURCE_DATE_EPOCH=315532800"}

// Options describe a bundle and how it is built.
type Options struct {
	Dir     string // the bundle's directory within the source files; "" is their root
	Package string // a Go package, or the directory of a Rust or Node workspace member
	CGO     bool
	Files   []string // paths or globs of extra files that the program needs at run time, relative to Dir
	Secrets []string // names of build secrets

	Site     bool   // the bundle is a static site, of committed files or of a Node script's output
	Output   string // the directory that a site's script writes, relative to Dir; "" detects it
	Fallback string // a site's page for unknown paths

	Container bool // true if the module runs the bundle in a container
	OwnBase   bool // module.json sets a base image
	OwnStart  bool // module.json names an entrypoint
	OwnArgs   bool // module.json sets "command" on a container that runs the bundle
	// Runtime describes the interpreter in the bundle's base image, if it differs from the one used for
	// compiling.
	Runtime Runtime

	Arch string // target architecture, such as arm64; "" is this machine's

	Hermetic bool // set by "network": "none": download only hash-pinned packages, and run project code offline
	Sandbox  bool // true if the compile steps run in BuildKit

	Args    map[string]string // variables for a Node project's build scripts
	Private []string          // names of further such variables, whose values are build secrets
	// Entrypoints holds the commands that module.json runs in a Node bundle. The bundle retains the development packages
	// that they may need.
	Entrypoints []string
	// SkipMigration removes the commands that migrate a database from a Node project's build script.
	SkipMigration bool

	workspace string // the root of the Node workspace whose member is in Dir, if Package has selected one
}

// Runtime describes an image's Node or Python version and its C library.
type Runtime struct {
	Version string // for example "3.13" for Python or "22" for Node; empty if unknown
	Musl    bool
}

func (o Options) arch() string { return cmp.Or(o.Arch, runtime.GOARCH) }

// allowsNetwork reports whether project code may use the network.
func (o Options) allowsNetwork() bool { return o.Sandbox && !o.Hermetic }

// usesDefaultBaseImage reports whether the bundle runs in a container and module.json sets no base image for
// it.
func (o Options) usesDefaultBaseImage() bool { return o.Container && !o.OwnBase }

// Plan returns the job that compiles a bundle. It is like [PlanWith] with only [Options.Package] set, but
// fails if the job needs a sandbox.
func Plan(name string, files []archive.Entry, pkg string, at Place) (*Job, error) {
	j, err := PlanWith(name, files, Options{Package: pkg}, at)
	if err == nil && j.NeedsSandbox != nil {
		return nil, j.NeedsSandbox
	}
	return j, err
}

// PlanWith plans the compilation of files in the named language. If the project needs BuildKit
// ([Job.NeedsSandbox]) and o.Sandbox is false, the returned job has no steps.
func PlanWith(name string, files []archive.Entry, o Options, at Place) (*Job, error) {
	l, ok := languages[name]
	if o.Site {
		l.plan = func(tree sourceFiles, o Options, at Place) (*Job, error) { return planSite(name, tree, o, at) }
	} else if !ok {
		return nil, fmt.Errorf("unsupported language %q", name)
	}
	tree := newSourceFiles(files)
	if name == Node && path.Clean(o.Package) != "." {
		o.workspace, o.Dir, o.Package = path.Clean(o.Dir), path.Join(o.Dir, o.Package), ""
	}
	if err := o.validateBundleOptions(name, tree.subtree(o.Dir)); err != nil {
		return nil, err
	}
	j, err := l.plan(tree, o, at)
	if err != nil {
		return nil, err
	}
	if need := j.NeedsSandbox; need != nil && o.Hermetic {
		return nil, fault.Failed(need.Reason, `remove "network": "none", or `+need.Remedy, `%w, and the bundle sets "network": "none"`, need.Err)
	}
	if len(o.Secrets) > 0 && len(j.Steps) > 0 {
		// A bundle with secrets may download private packages. Outside BuildKit, those would end up in
		// download caches that all repositories share.
		j.markNeedsBuildKit(ReasonSource, `vendor the private packages and remove "secrets"`, "the bundle uses build secrets")
	}
	if slices.ContainsFunc(j.Steps, func(s Step) bool { return len(s.Private) > 0 }) {
		j.markNeedsBuildKit(ReasonSource, `empty the list "build-variables"`, "the bundle uses private variables")
	}
	if j.NeedsSandbox != nil && !o.Sandbox {
		j.Steps = nil
	}
	for i := range j.Steps {
		j.Steps[i].Env = slices.Concat(reproducibleEnv, j.Steps[i].Env)
	}
	j.Source = tree.entries()
	return j, nil
}

func (o Options) validateBundleOptions(language string, src sourceFiles) error {
	if o.Package != "" && o.Package != "." && NeedsBase(language) {
		return fault.Failed(ReasonSource, `remove "package", and set "path" to the project's directory`, `"package" is not supported for a %s bundle`, language)
	}
	if !o.Site && o.Output+o.Fallback != "" {
		return fault.Failed(ReasonSource, `set "language": "static", or remove the field`, `"output" and "fallback" apply only to a static site`)
	}
	if len(o.Args) > 0 && language != Node {
		return fault.Failed(ReasonSource, `remove "args"`, `"args" applies only to the build script of a package.json`)
	}
	if o.CGO && language != Go {
		return fault.Failed(ReasonSource, `remove "cgo"`, `"cgo" applies only to Go, and this is a %s bundle`, language)
	}
	for _, pattern := range o.Files {
		if len(src.matchingFiles(pattern)) == 0 {
			return fault.Failed(ReasonSource, "commit it, or correct the path: it is relative to the bundle's path", "files: %q matches no file", pattern)
		}
	}
	return nil
}
