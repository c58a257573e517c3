// Package scaffold drafts a module for an existing project, for `mesh module init` and `mesh launch`. It only reads files.
//
// A draft takes each value from the first of these that has it: the user's options; the project's declarations, in its Dockerfile,
// Procfile, fly.toml, app.json or package.json; its framework's row in frameworks.go; a search of its source. Only a program that
// opens its own port is searched, and never for the place of its data: a wrong guess would point away from the records.
package scaffold

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/project/langversion"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// Options holds what the user has specified.
type Options struct {
	Name   string
	Routes bool   // route the web port, instead of publishing all ports
	Port   int    // the web port; 0 detects it
	Host   string // of the route; empty for the default name
	// PortLabel is the name of Port in notes. The default is --port.
	PortLabel string
	// App is the directory of the workspace member to run, or the Dockerfile or project file to build from. AppLabel is its
	// name in errors, by default --app.
	App, AppLabel string
	Databases     []string          // the provisions that the caller will add
	Variables     map[string]string // the future config
	MountsSource  bool              // a Compose file mounts the project into a container
	// OwnToolchain returns the version of the builder's own toolchain, or "" if it has none. It may be nil.
	OwnToolchain func(language string) (version string, isKnown bool)
}

func (o Options) ownToolchain(language string) (version string, isKnown bool) {
	if o.OwnToolchain == nil {
		return "", false
	}
	return o.OwnToolchain(language)
}

const appFlag = "--app"

func (o Options) appLabel() string { return cmp.Or(o.AppLabel, appFlag) }

func (o Options) appPath() string { return path.Clean(filepath.ToSlash(o.App)) }

func (o Options) portLabel() string { return cmp.Or(o.PortLabel, "--port") }

// Draft is a proposed module.
type Draft struct {
	Module *schema.Module
	From   string   // the file that determined how the project is built
	Notes  []string // guesses and omissions that the user should review
	// Files holds further generated files, by name.
	Files map[string][]byte
	// Tentative means that nothing in the project specifies how it is built, so a Compose file may know better.
	Tentative bool

	Decisions []string // those of Notes that the user may have to act on
	Framework string   // empty if none was recognised
	Processes []string // those beside the main one, such as "container worker"; Module omits a Procfile's
	Versions  []string // such as "Node 24 from .nvmrc"
	// ForProduction means that the draft serves a framework's application, and not with a development server of the project's Dockerfile.
	ForProduction bool
	// DevelopmentDockerfile names a Dockerfile that is not used, because it is for development.
	DevelopmentDockerfile string
	Static                bool     // only files are served
	Databases             []string // further provisions that the project needs, for the caller to add
	Suggested             []string // provisions for which it only has a driver
	Required              []string // the variables that it declares without a value
}

// ErrNoProject is returned for a directory that contains no program.
var ErrNoProject = errors.New("no project found")

// UnsupportedError is returned for a project that cannot be built without a Dockerfile.
type UnsupportedError struct{ Language, File string }

func (e *UnsupportedError) Error() string {
	return fmt.Sprintf("%s suggests a %s project, which needs a Dockerfile: "+
		"bundles are built from go.mod, package.json, pyproject.toml, requirements.txt or Cargo.toml", e.File, e.Language)
}

// server is the name of both the artifact and the container in a generated module.
const server = buildrules.MainProcessID

// project is a directory and the module being drafted for it.
type project struct {
	Draft
	fileTree
	dir       string
	options   Options
	builder   Builder
	artifact  schema.Artifact
	container schema.Resource

	otherPrograms []string // directories of the programs that are not built, whose source must not decide the port

	chosenFile string   // that [Options.App] names; empty if it names none
	workspace  *project // nil unless the project is a member
	member     string   // its directory in the workspace

	framework     framework         // zero if there is none
	frameworkFile string            // which declares it
	dependencies  map[string]string // see readDependencies
	processes     map[string]process
	procfile      schema.Procfile
	platform      platformSettings

	ownImage                bool         // the project's own Dockerfile is built
	rowApplies              bool         // that image has the framework's tools, and reads the row's variables
	image                   format.Image // of the Dockerfile
	finalStage              string       // its base and instructions, as text
	workingDir              string       // empty if unknown
	imageUser               string       // of the Dockerfile; empty if unknown
	startCommand            string
	djangoRelease           string // such as "5.2", if the project is limited to one
	buildArgs               variables
	versionArgs, toolStages []string // the first lines of a generated Dockerfile

	otherArtifacts map[string]schema.Artifact
	otherResources []schema.Resource
}

// New drafts a module that builds and runs the project in dir, which builder has read.
func New(dir string, options Options, builder Builder) (*Draft, error) {
	p, err := newProject(dir, options, builder, filesByName(builder)).chooseApplication()
	if err != nil {
		return nil, err
	}
	for _, step := range []func() error{p.readDeclarations, p.configureArtifactFromProjectFiles, p.configureRuntime} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	reportAlternatives(p)
	p.setModuleArtifactAndContainer()
	p.ForProduction = p.servesForProduction()
	p.From = path.Join(p.member, p.From)
	return &p.Draft, nil
}

func filesByName(builder Builder) map[string]File {
	files := map[string]File{}
	for _, file := range builder.Files() {
		files[file.Name] = file
	}
	return files
}

func newProject(dir string, options Options, builder Builder, files map[string]File) *project {
	p := &project{
		Module: &schema.Module{Name: options.Name}, Files: map[string][]byte{}, dir: dir, options: options, builder: builder,
		fileTree: newFileTree(files), container: schema.Resource{ID: server, Type: schema.TypeContainer, Artifact: server},
		processes: map[string]process{}, buildArgs: variables{}, otherArtifacts: map[string]schema.Artifact{},
	}
	if p.hasFile(options.appPath()) {
		p.chosenFile = options.appPath()
	}
	p.detectFramework()
	return p
}

func (p *project) check() (Problem, error) {
	p.setModuleArtifactAndContainer()
	return p.builder.Check(p.Module)
}

// adoptIfBuilds drafts the project again with configure. It replaces the draft only if the new one has no problem.
func (p *project) adoptIfBuilds(configure func(*project) error) bool {
	other := newProject(p.dir, p.options, p.builder, p.files)
	other.workspace, other.member = p.workspace, p.member
	if other.readDeclarations() != nil || configure(other) != nil {
		return false
	}
	if problem, err := other.check(); err != nil || problem.Found {
		return false
	}
	*p = *other
	return true
}

func (p *project) setModuleArtifactAndContainer() {
	p.artifact.Args = p.buildArgs
	p.Module.Artifacts = map[string]schema.Artifact{server: p.artifactFromTop()}
	maps.Copy(p.Module.Artifacts, p.otherArtifacts)
	p.Module.Resources = append([]schema.Resource{p.container}, p.otherResources...)
}

// otherProjects maps project file patterns to languages that Mesh cannot build as bundles. These patterns are
// checked before package.json. Otherwise a Ruby or PHP project that has a package.json for its front-end
// assets would be mistaken for a Node project.
var otherProjects = map[string]string{
	"Gemfile": "Ruby", "composer.json": "PHP", "pom.xml": "Java", "build.gradle*": "Java", "build.sbt": "Scala", "mix.exs": "Elixir",
	"*.csproj": ".NET", "*.fsproj": ".NET", "*.sln": ".NET", "project.clj": "Clojure", "deps.edn": "Clojure",
}

// otherSources maps source file patterns to languages. It lets an UnsupportedError name the language of a
// directory that Mesh cannot build.
var otherSources = map[string]string{
	"*.rb": "Ruby", "config.ru": "Ruby", "*.php": "PHP", "*.java": "Java", "*.c": "C", "*.cpp": "C++", "CMakeLists.txt": "C++", "*.cabal": "Haskell",
	"*.swift": "Swift", "pubspec.yaml": "Dart", "deno.json*": "Deno", "*.zig": "Zig", "*.pl": "Perl", "*.go": "Go", "*.rs": "Rust", "Procfile": "buildpack",
}

func (p *project) configureArtifactFromProjectFiles() error {
	chosen := LanguageOf(p.chosenFile)
	switch found := p.glob(p.platform.dockerfile, "Dockerfile", "Containerfile", "dockerfile"); {
	case chosen != "":
	case p.chosenFile != "":
		return configureChosenDockerfile(p)
	case found != nil:
		if !p.skipDevelopmentDockerfile(found[0]) {
			return p.configureRootDockerfile(found[0])
		}
	case p.configureOnlyDockerfile():
		return nil
	}
	if err := p.configureBundleOrSite(); !errors.Is(err, ErrNoProject) {
		return err
	}
	if found := p.glob("docker/Dockerfile", "Dockerfile.*", "*.Dockerfile"); len(found) == 1 && p.framework.dockerfile == nil && chosen == "" {
		return p.configureImageArtifact(found[0])
	}
	switch row := p.framework; {
	case row.dockerfile != nil:
		if err := p.prepareFramework(); err != nil {
			return err
		}
		return p.configureGeneratedDockerfile(p.frameworkFile, row.dockerfile)
	case row.name != "":
		return &UnsupportedError{Language: row.language + " (" + row.name + ")", File: p.frameworkFile}
	case p.findPHPIndex() != "" && chosen != langversion.Ruby:
		return p.configureGeneratedDockerfile(p.findPHPIndex(), (*project).phpInstructions)
	case p.hasFile("config.ru") && chosen != langversion.PHP:
		return p.configureGeneratedDockerfile("config.ru", (*project).rubyInstructions)
	}
	unsupported := cmp.Or(p.checkUnsupportedLanguages(otherProjects), p.checkUnsupportedLanguages(otherSources))
	if unsupported == nil && p.configurePlainSite(siteDirectories...) {
		return nil
	}
	return cmp.Or(unsupported, ErrNoProject)
}

// configureBundleOrSite returns [ErrNoProject] if the project has no file of a language that bundles support.
func (p *project) configureBundleOrSite() error {
	marker, language := p.detectLanguage()
	if p.framework.name != "" {
		marker, language = p.frameworkFile, p.framework.language
	}
	if extensions[language] == nil {
		return ErrNoProject
	}
	err := p.prepareFramework()
	switch {
	case err != nil:
	case language == buildrules.Node && p.usesBun():
		return p.configureGeneratedDockerfile(marker, (*project).bunInstructions)
	case language == buildrules.Node && p.configureNodeSite():
	default:
		err = p.configureBundleArtifact(marker, language)
	}
	if err != nil {
		return err
	}
	if language == buildrules.Go || p.Tentative { // go.mod needs no field, and plain files no toolchain
		return nil
	}
	p.artifact.DefaultVersion, err = p.chooseVersion(language)
	return err
}

// detectLanguage returns the chosen language, or else the project's bundle language, and the file that shows it. Both are
// empty if it has none.
func (p *project) detectLanguage() (marker, language string) {
	if chosen := LanguageOf(p.chosenFile); chosen != "" {
		return p.chosenFile, chosen
	}
	for _, marker := range [][2]string{
		{"go.mod", buildrules.Go}, {"go.work", buildrules.Go}, {"Cargo.toml", buildrules.Rust},
		{"manage.py", buildrules.Python}, {"__main__.py", buildrules.Python}, {"main.py", buildrules.Python},
		{"app.py", buildrules.Python}, {"server.py", buildrules.Python}, {"pyproject.toml", buildrules.Python},
	} {
		if p.hasFile(marker[0]) {
			return marker[0], marker[1]
		}
	}
	python := p.glob("requirements.txt", "Pipfile", "*.py")
	switch {
	case p.checkUnsupportedLanguages(otherProjects) != nil:
	case p.hasFile("package.json"):
		return "package.json", buildrules.Node
	case python != nil && (path.Ext(python[0]) != ".py" || !p.hasFile("index.html")): // a site may have a script beside it
		return python[0], buildrules.Python
	}
	return "", ""
}

func (p *project) checkUnsupportedLanguages(languageByPattern map[string]string) error {
	for _, pattern := range slices.Sorted(maps.Keys(languageByPattern)) {
		if found := p.glob(pattern, "src/"+pattern); found != nil {
			return &UnsupportedError{Language: languageByPattern[pattern], File: found[0]}
		}
	}
	return nil
}

func (d *Draft) addWarning(format string, args ...any) {
	d.Notes = append(d.Notes, fmt.Sprintf(format, args...))
}

// addDecision adds a note that the user may have to act on.
func (d *Draft) addDecision(format string, args ...any) {
	d.addWarning(format, args...)
	d.Decisions = append(d.Decisions, d.Notes[len(d.Notes)-1])
}

var (
	extensions = map[string][]string{
		buildrules.Go: {".go"}, buildrules.Rust: {".rs"}, buildrules.Python: {".py"}, buildrules.Node: {".js", ".mjs", ".cjs", ".ts"},
	}
	auxiliary = regexp.MustCompile(`(^|/)(\.\w[^/]*|vendor|node_modules|venv|target|tests?|testdata|examples?|docs?|scripts|tools)(/|$)|` +
		`[._](test|spec|config)\.|(^|/)test_`)
	commentLine = regexp.MustCompile(`(?m)^\s*(//|#).*$`)
)

// sourceFiles lists the project's source files in a language, shallowest first. It omits tests, examples,
// vendored code and the programs that are not built.
func (p *project) sourceFiles(language string) []string {
	names := slices.DeleteFunc(p.fileNames(), func(name string) bool {
		other := slices.ContainsFunc(p.otherPrograms, func(dir string) bool { return subpath.Within(name, path.Clean(dir)) })
		return other || auxiliary.MatchString(name) || (!slices.Contains(extensions[language], path.Ext(name)) && name != "bin/www")
	})
	slices.SortStableFunc(names, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })
	return names
}

// concatenateSourceFiles returns the project's code in the given language as one string, with comment lines
// removed. Large files and projects are truncated.
func (p *project) concatenateSourceFiles(language string) string {
	var all strings.Builder
	for _, name := range p.sourceFiles(language) {
		if all.Len() < maxSources {
			all.WriteString(commentLine.ReplaceAllString(p.readFileStart(name), "") + "\n")
		}
	}
	return all.String()
}
