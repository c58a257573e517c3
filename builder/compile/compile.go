// Package compile plans how a bundle's source is built: the commands, their network access, and
// the resulting files and start command. It only reads the source, so `mesh module check` and
// the builder reach the same verdict. Package toolchain or BuildKit runs the commands.
//
// A job planned without [Options.Sandbox] downloads dependencies in steps that run no project
// or dependency code, and compiles in steps that have no network. If the project cannot be built
// that way, [Job.NeedsSandbox] gives the reason, and the job must be planned again for BuildKit.
package compile

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

// Product is the output of compiling a bundle. Entrypoint is the default start command of its containers. If
// none can be determined, Entrypoint is nil and Unclear gives the reason. Image and ImageDigest identify the
// toolchain image, and are empty for a locally installed toolchain.
type Product struct {
	Entries     []archive.Entry
	Entrypoint  []string
	Unclear     string
	Image       string
	ImageDigest string

	// WorkingDir, Env and Path configure the container image. Path is prepended to the base's PATH.
	WorkingDir string
	Env        []string
	Path       []string
	// Components are the third-party packages that the bundle was built from.
	Components []Component
}

// Supported languages.
const (
	Go     = "go"
	Node   = "node"
	Rust   = "rust"
	Python = "python"
)

// AppDirectory is the directory in a Node or Python bundle that contains the application.
const AppDirectory = "app"

// Reason codes of a [fault.Error].
const (
	ReasonNotLocked = "DependenciesNotLocked"
	ReasonCompile   = "CompileFailed"
	ReasonSource    = "SourceUnusable"
	ReasonUntrusted = "RunsCodeOfModule"
)

// language describes how to detect and build projects in one language.
type language struct {
	file            string     // file that identifies a project, such as go.mod
	needsBase       bool       // bundles need a base image with an interpreter
	caches          []string   // names of the directories kept between compilations
	path            []string   // PATH entries of the toolchain image, in addition to /usr/bin
	versionCommands [][]string // commands that print the toolchain's version
	plan            func(tree source, o Options, at Place) (*Job, error)
	parseVersion    func(lines []string) (string, error) // parses the output of versionCommands

	components func(source source, p Product) ([]Component, error) // fallback if Product.Components is nil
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

// Detect returns the files that identify a directory's language, each with that language.
// requirements.txt counts only on its own, because projects in other languages keep one for tools.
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
func NeedsBase(name string) bool { return languages[name].needsBase }

// Caches returns the names of a language's cache directories.
func Caches(name string) []string { return languages[name].caches }

// Path returns the PATH entries of a language's toolchain image, in addition to /usr/bin.
func Path(name string) []string { return languages[name].path }

// Asks returns the commands that print a toolchain's version, and the environment variables that make their
// output the same on every machine.
func Asks(name string) (commands [][]string, env []string) {
	env = slices.Clone(reproducibleEnv)
	if name == Go {
		env = append(env, goEnvironment(false, "", "readonly")...)
	}
	return languages[name].versionCommands, env
}

// Version parses a toolchain's version from the output of each command returned by [Asks].
func Version(name string, outputs []string) (string, error) {
	return languages[name].parseVersion(outputs)
}

// Place holds the directories and download settings of a job, as its steps see them.
type Place struct {
	Src, Out, Home, Tmp string
	Cache               func(name string) string
	Proxy               string // package mirror; "" is the language's default
	Private             string // GOPRIVATE
	Certificates        string // CA bundle file for downloads; "" uses the system's
	// Trusted lets cgo use the shared build cache, because all projects belong to the same user.
	Trusted bool
}

// Job is the plan for compiling one bundle.
type Job struct {
	Steps []Step
	// Source is written to [Place.Src] before the first step. It includes generated files.
	Source []archive.Entry
	// NeedsSandbox is the reason why only BuildKit, with its step network on, may run the job.
	NeedsSandbox *fault.Error
	// Unclear is the reason why the product will have no start command, if the source shows it.
	Unclear  string
	Warnings []string
	// MinSeries is the oldest interpreter that the project supports; see [Series].
	MinSeries string
	// Collect is the directory that contains the output, within [Place.Src] or [Place.Out]. It is empty if no
	// steps run and the source is used as is.
	Collect string
	// RunsCode describes the project code that the steps execute, or is empty if there is none.
	RunsCode string
	// Finish creates the product from the files in Collect.
	Finish func(collected []archive.Entry) (Product, error)
}

func (j *Job) warn(format string, args ...any) {
	j.Warnings = append(j.Warnings, fmt.Sprintf(format, args...))
}

// requireSandbox records the first reason why the job needs BuildKit.
func (j *Job) requireSandbox(reason, remedy, format string, args ...any) {
	if j.NeedsSandbox == nil {
		j.NeedsSandbox = &fault.Error{Reason: reason, Remedy: remedy, Err: fmt.Errorf(format, args...)}
	}
}

// allowUnlocked turns a [ReasonNotLocked] error into a warning, and returns any other error.
// Resolving unlocked dependencies can run their code, so it needs the sandbox.
func (j *Job) allowUnlocked(err error) error {
	var unlocked *fault.Error
	if !errors.As(err, &unlocked) || unlocked.Reason != ReasonNotLocked {
		return err
	}
	j.warnUnlocked(err.Error(), unlocked.Remedy)
	j.requireSandbox(ReasonNotLocked, unlocked.Remedy, "%w", unlocked.Err)
	return nil
}

func (j *Job) warnUnlocked(cause, remedy string) {
	j.warn("dependencies are not fully locked: %s; the SBOM lists the resolved versions. To lock them, %s", cause, remedy)
}

// Step is one command. Outside the sandbox, only steps that run no project or dependency code
// have a network or may write to caches.
type Step struct {
	What    string // description for messages, such as "compile"
	Args    []string
	Env     []string
	Network bool
	Caches  bool // mount the caches writable instead of read-only
	// Apart runs the step outside the source directory, so that the tool does not load configuration or code
	// from the project.
	Apart   bool
	Dir     string // working directory, relative to the source
	Secrets bool   // receives the build secrets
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
	Dir     string // the bundle's directory within the files; "" is their root
	Package string // a Go package, or the directory of a Rust workspace member
	CGO     bool
	Files   []string // runtime files, relative to Dir
	Secrets []string // names of build secrets

	Container bool // a container runs the bundle
	OwnBase   bool // module.json names a base
	OwnStart  bool // module.json names an entrypoint
	OwnArgs   bool // module.json gives a container a command
	// Runtime describes the base image, if it differs from the image that runs the steps.
	Runtime Runtime

	Hermetic bool // "network": "none": download only what a hash locks, and run code offline
	Sandbox  bool // BuildKit runs the steps
}

// Runtime is the interpreter of an image.
type Runtime struct {
	Version string // Python's "3.13" or Node's "22"; empty if unknown
	Musl    bool
}

// allowsNetwork reports whether project code may use the network.
func (o Options) allowsNetwork() bool { return o.Sandbox && !o.Hermetic }

// usesDefaultBase reports whether a container runs the bundle on the language's default base.
func (o Options) usesDefaultBase() bool { return o.Container && !o.OwnBase }

// Plan is [PlanWith] with no option but the package.
func Plan(name string, files []archive.Entry, pkg string, at Place) (*Job, error) {
	j, err := PlanWith(name, files, Options{Package: pkg}, at)
	if err == nil && j.NeedsSandbox != nil {
		return nil, j.NeedsSandbox
	}
	return j, err
}

// PlanWith plans the job that builds files in the named language. A job that needs the sandbox
// has steps only if it was planned for it.
func PlanWith(name string, files []archive.Entry, o Options, at Place) (*Job, error) {
	l, ok := languages[name]
	if !ok {
		return nil, fmt.Errorf("unsupported language %q", name)
	}
	tree := newSource(files)
	if err := o.validate(name, tree.subtree(o.Dir)); err != nil {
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
		// Outside the sandbox, all repositories share the download caches.
		j.requireSandbox(ReasonSource, `vendor the private packages and remove "secrets"`, "the bundle uses build secrets")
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

func (o Options) validate(language string, src source) error {
	if o.Package != "" && o.Package != "." && NeedsBase(language) {
		return fault.Failed(ReasonSource, `remove "package", and set "path" to the project's directory`, "a %s bundle has no packages", language)
	}
	if o.CGO && language != Go {
		return fault.Failed(ReasonSource, `remove "cgo"`, `"cgo" applies only to Go, and this is a %s bundle`, language)
	}
	for _, pattern := range o.Files {
		if len(src.match(pattern)) == 0 {
			return fault.Failed(ReasonSource, "commit it, or correct the path: it is relative to the bundle's path", "files: %q matches no file", pattern)
		}
	}
	return nil
}
