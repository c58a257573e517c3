package scaffold

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/langversion"
	"github.com/mesh-control/mesh/internal/shortlist"
)

// languageFiles lists the files that show a project's language, and with which [Options.App] can choose it.
var languageFiles = map[string][]string{
	buildrules.Go:     {"go.mod", "go.work"},
	buildrules.Rust:   {"Cargo.toml"},
	buildrules.Node:   {"package.json"},
	buildrules.Python: {"manage.py", "__main__.py", "main.py", "app.py", "server.py", "pyproject.toml", "requirements.txt", "Pipfile"},
	langversion.Ruby:  {"Gemfile", "config.ru"},
	langversion.PHP:   {"composer.json", "index.php", "public/index.php", "web/index.php"},
	langversion.Hugo:  {"hugo.toml", "hugo.yaml", "hugo.json"},
}

// LanguageOf returns the language that a project file chooses, or "".
func LanguageOf(file string) string {
	for language, names := range languageFiles {
		if slices.Contains(names, file) {
			return language
		}
	}
	return ""
}

// alternatives describes the ways to build a directory, each with the option that chooses it.
type alternatives struct {
	fileTree
	builder Builder
	options Options
	member  string // the directory, if it is in a workspace
}

func newAlternatives(p *project) alternatives {
	return alternatives{fileTree: p.fileTree, builder: p.builder, options: p.options, member: p.member}
}

// Alternatives returns the hints for a project that was refused, and might have been built from another of its files.
func Alternatives(options Options, builder Builder) (hints []string) {
	a := alternatives{fileTree: newFileTree(filesByName(builder)), builder: builder, options: options}
	if options.App != "" || a.glob("Dockerfile", "Containerfile") != nil {
		return nil
	}
	if files := a.languageFiles(); len(files) > 1 {
		for _, file := range files {
			if language := LanguageOf(file); language != "" {
				hints = append(hints, fmt.Sprintf("if the application is in %s, %s", languageTitle(language), a.describeChoice(file)))
			}
		}
	}
	if found := a.dockerfiles(); len(found) > 0 {
		file := a.bestDockerfile(found)
		hints = append(hints, fmt.Sprintf("to build %s, %s", file, a.describeChoice(file)))
	}
	return hints
}

// describeChoice returns the step that builds from a file.
func (a alternatives) describeChoice(file string) string {
	file = path.Join(a.member, file)
	if strings.ContainsAny(file, " \t") {
		file = `"` + file + `"`
	}
	if label := a.options.appLabel(); label != appFlag {
		return "enter " + file + " in " + label
	}
	return "repeat the command with " + appFlag + " " + file
}

// describeChange is like describeChoice, for a draft that the command then writes. A module.json overrides the choice.
func (a alternatives) describeChange(file string) string {
	if a.options.appLabel() != appFlag {
		return a.describeChoice(file)
	}
	return "delete the generated module.json and " + a.describeChoice(file)
}

// languageFiles returns one file for each language, including those that need a Dockerfile.
func (a alternatives) languageFiles() (files []string) {
	for _, language := range slices.Sorted(maps.Keys(languageFiles)) {
		found := a.glob(languageFiles[language]...)
		if found != nil && (language != buildrules.Go || hasGoProgram(a.builder)) {
			files = append(files, found[0])
		}
	}
	for _, file := range a.glob(slices.Sorted(maps.Keys(otherProjects))...) {
		if LanguageOf(file) == "" {
			return append(files, file)
		}
	}
	return files
}

// hasGoProgram tells a program's go.mod from one for tools or Hugo's modules.
func hasGoProgram(builder Builder) bool {
	return slices.ContainsFunc(builder.GoPrograms(), func(dir string) bool { return !auxiliary.MatchString(dir) })
}

// reportLanguages names each language that a draft does not run. installsNode means that it builds the assets of package.json.
func (a alternatives) reportLanguages(d *Draft, chosen string, installsNode bool) {
	pkg := a.readNodePackage()
	canStart := pkg.Scripts["start"] != "" || a.glob(path.Clean(pkg.Main), "server.js", "index.js") != nil
	for _, file := range a.languageFiles() {
		language := LanguageOf(file)
		isForAssets := language == buildrules.Node && !canStart
		built := "built as " + languageTitle(chosen)
		switch {
		case language == chosen, isForAssets && installsNode:
		case language == buildrules.Node && chosen == langversion.Hugo && strings.Contains(pkg.script("start"), "hugo"):
		case language == "":
			d.addDecision("%s, but %s is of another language; if the application needs that, add a Dockerfile", built, file)
		default:
			report := d.addDecision
			if isForAssets && pkg.Scripts["build"] == "" && len(pkg.Dependencies) == 0 { // only tools for development
				report = d.addWarning
			}
			report("%s, but %s suggests %s; to run that instead, %s; for both, add a Dockerfile", built, file, languageTitle(language), a.describeChange(file))
		}
	}
}

// reportDockerfiles names the Dockerfiles that a draft does not use.
func (a alternatives) reportDockerfiles(d *Draft) {
	found := slices.DeleteFunc(a.dockerfiles(), func(name string) bool { return name == d.DevelopmentDockerfile || name == "Dockerfile" }) // already explained
	if len(found) == 0 {
		return
	}
	report := d.addWarning
	if slices.ContainsFunc(found, a.runsServer) {
		report = d.addDecision
	}
	report("the build does not use %s; if the application needs the programs of that image, %s",
		shortlist.Join(found, ", ", maxListedFiles), a.describeChange(a.bestDockerfile(found)))
}

const maxListedFiles = 5

// bestDockerfile prefers a server's Dockerfile to one that builds packages or runs tests.
func (a alternatives) bestDockerfile(found []string) string {
	return found[max(0, slices.IndexFunc(found, a.exposesPort))]
}

func (a alternatives) runsServer(dockerfile string) bool {
	return a.exposesPort(dockerfile) || a.readDockerfile(dockerfile).Image().StartCommand() != ""
}

func (a alternatives) exposesPort(dockerfile string) bool {
	exposed, err := a.builder.ExposedPorts([]byte(a.readFileStart(dockerfile)))
	return err == nil && len(exposed) > 0
}

// reportAlternatives adds notes on the files that a project is not built from, unless the user or a Dockerfile has decided.
func reportAlternatives(p *project) {
	if p.ownImage || p.chosenFile != "" {
		return
	}
	a := newAlternatives(p)
	a.reportDockerfiles(&p.Draft)
	if language := cmp.Or(p.framework.language, LanguageOf(p.From)); language != "" {
		a.reportLanguages(&p.Draft, language, len(p.toolStages) > 0 || language == langversion.Hugo)
	}
}

// configureChosenDockerfile builds a Dockerfile from the project's root, or from its own directory if only that has the copied files.
func configureChosenDockerfile(p *project) error {
	if err := p.configureImageArtifact(p.chosenFile); err != nil {
		return err
	}
	problem, err := p.check()
	if err != nil {
		return err
	}
	if problem.NeedsCopy {
		p.adoptIfBuilds(func(other *project) error {
			err := other.configureImageArtifact(p.chosenFile)
			other.artifact.Context = path.Dir(p.chosenFile)
			return err
		})
	}
	return nil
}
