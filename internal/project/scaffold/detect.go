package scaffold

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/project/langversion"
	"github.com/mesh-control/mesh/schema"
)

// The languages whose projects need their own Dockerfile.
const elixir, java, dotnet = "Elixir", "Java", ".NET"

// FrameworkNames lists the frameworks that a draft recognises.
func FrameworkNames() (names []string) {
	for _, row := range frameworks() {
		names = append(names, row.name)
	}
	return names
}

// DatabaseVariables returns the variables in which a project's framework expects each provision, beyond the usual ones.
// app is [Options.App].
func DatabaseVariables(builder Builder, app string) map[string]map[string]string {
	p := newProject("", Options{App: app}, builder, filesByName(builder))
	if p.framework.readDatabases != nil {
		return p.framework.readDatabases(p)
	}
	return p.framework.databases
}

// detectFramework sets the project's row, and the dependencies in its language.
func (p *project) detectFramework() {
	_, language := p.detectLanguage()
	byLanguage := map[string]map[string]string{language: p.readDependencies(language)}
	p.dependencies = byLanguage[language]
	for _, row := range frameworks() {
		if byLanguage[row.language] == nil {
			byLanguage[row.language] = p.readDependencies(row.language)
		}
		signs := p.glob(row.files...)
		for _, name := range row.dependencies {
			if file := byLanguage[row.language][name]; file != "" {
				signs = []string{file}
			}
		}
		if signs != nil && p.mayBeWrittenIn(row.language, language) {
			p.framework, p.frameworkFile, p.dependencies = row, signs[0], byLanguage[row.language]
			return
		}
	}
}

// mayBeWrittenIn rules out the frameworks that only build a program's front end or documentation.
func (p *project) mayBeWrittenIn(language, detected string) bool {
	switch {
	case language == detected:
		return true
	case LanguageOf(p.chosenFile) != "", language == buildrules.Node, detected == buildrules.Rust:
		return false
	case detected == buildrules.Go:
		return !hasGoProgram(p.builder)
	case language == buildrules.Python:
		return detected == buildrules.Node && p.readNodePackage().Scripts["start"] == ""
	}
	return true
}

// dependsOn reports whether the project declares any of the packages.
func (p *project) dependsOn(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return p.dependencies[name] != "" })
}

// These files are programs, which can only be searched.
var (
	mixDependency = regexp.MustCompile(`\{:(\w+),`)
	gradleGroup   = regexp.MustCompile(`["']([a-z]+(?:\.\w+)+)`)
	djangoImport  = regexp.MustCompile(`from (django)\.core`)
)

// readDependencies returns the file that declares each of the project's packages in a language, by lower-case name.
func (p *project) readDependencies(language string) map[string]string {
	found := map[string]string{}
	add := func(file string, names ...string) {
		for _, name := range names {
			found[strings.ReplaceAll(strings.ToLower(name), "_", "-")] = file
		}
	}
	scan := func(pattern *regexp.Regexp, files ...string) {
		for _, file := range p.glob(files...) {
			add(file, allGroups(pattern, p.readCode(file))...)
		}
	}
	switch language {
	case buildrules.Node, langversion.Hugo:
		add("package.json", slices.Collect(maps.Keys(p.readNodePackage().AllDependencies()))...)
	case buildrules.Python:
		scan(djangoImport, "manage.py")
		for _, r := range p.pythonRequirements() {
			add(r.File, r.Name)
		}
	case buildrules.Go:
		add("go.mod", directGoModules(p.readFileStart("go.mod"))...)
	case langversion.Ruby:
		add("Gemfile", format.ParseGemfile(p.readFileStart("Gemfile")).Gems...)
	case langversion.PHP:
		var composer format.ComposerPackage
		_ = format.ParseJSON(p.readFileStart("composer.json"), &composer) // format.Review reports an invalid file
		add("composer.json", slices.Collect(maps.Keys(composer.Require))...)
	case elixir:
		scan(mixDependency, "mix.exs")
	case java:
		add("pom.xml", format.XMLValues(p.readFileStart("pom.xml"), "groupId")...)
		scan(gradleGroup, "build.gradle*")
	case dotnet:
		if p.glob("*.??proj", "*.sln*") != nil {
			for _, file := range p.glob("*.??proj", "*/*.??proj", "src/*/*.??proj") {
				add(file, format.XMLValues(p.readFileStart(file), "Sdk")...)
			}
		}
	}
	return found
}

// directGoModules returns the modules that a go.mod requires directly, without their major versions.
func directGoModules(goMod string) (paths []string) {
	file, err := modfile.ParseLax("go.mod", []byte(goMod), nil)
	if err != nil {
		return nil // the check of the module reports it
	}
	for _, required := range file.Require {
		if unversioned, _, _ := module.SplitPathVersion(required.Mod.Path); !required.Indirect {
			paths = append(paths, unversioned)
		}
	}
	return paths
}

// pythonRequirements returns the named packages of requirements.txt and its includes, Pipfile and pyproject.toml.
func (p *project) pythonRequirements() []format.Requirement {
	all, _ := format.ReadRequirements("requirements.txt", func(name string) (string, error) { return p.readFileStart(name), nil })
	add := func(file string, requirements []format.Requirement) {
		for _, r := range requirements {
			r.File = file
			all = append(all, r)
		}
	}
	var pipfile format.Pipfile
	_ = format.ParseTOML(p.readFileStart("Pipfile"), &pipfile) // no bundle is built from it
	add("Pipfile", pipfile.Requirements())
	add("pyproject.toml", p.readPyproject().Requirements())
	return slices.DeleteFunc(all, func(r format.Requirement) bool { return r.Name == "" })
}

// pythonRequirement returns the first requirement for a package, or the zero value.
func (p *project) pythonRequirement(name string) format.Requirement {
	for _, r := range p.pythonRequirements() {
		if r.Name == name {
			return r
		}
	}
	return format.Requirement{}
}

func (p *project) readPyproject() (file format.Pyproject) {
	_ = format.ParseTOML(p.readFileStart("pyproject.toml"), &file) // format.Review reports an invalid file
	return file
}

// allGroups returns the first group of each match.
func allGroups(pattern *regexp.Regexp, text string) (groups []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		groups = append(groups, m[1])
	}
	return groups
}

// chooseVersion returns the image tag for a language, and records it for the plan. It returns "" if the builder decides.
func (p *project) chooseVersion(language string) (string, error) {
	declared, err := langversion.Read(language, p.member, p.top().readFileStart)
	if err != nil {
		return "", err
	}
	version := declared.Choose(p.preferredVersion(language))
	name := languageTitle(language) + " " + version
	switch {
	case version == "" && !declared.Allows(""):
		return "", fmt.Errorf("%s: no %s version is in the declared range; correct it", declared.File, language)
	case version == "":
		return "", nil
	case !langversion.HasImage(language, version):
		return "", fmt.Errorf("%s: %s has no official image; declare %s or newer there, or add a Dockerfile", declared.File, name, langversion.OldestHugo)
	}
	own, isKnown := "", true
	if p.artifact.Kind == schema.KindBundle {
		own, isKnown = p.options.ownToolchain(language)
	}
	switch {
	case own != "" && declared.Allows(own):
		p.Versions = append(p.Versions, languageTitle(language)+" "+langversion.Number(own)+" from the builder's toolchain-"+language)
	case declared.File == "":
		p.Versions = append(p.Versions, name)
	default:
		p.Versions = append(p.Versions, name+" from "+declared.File)
	}
	if langversion.IsExpired(language, version) {
		p.addDecision("the image of %s gets no more updates, and apt-get may fail in it; allow a newer version in %s", name, declared.File)
	}
	if !isKnown && declared.File == "" {
		p.addWarning("a builder with its own toolchain-%s uses that instead of %s; to require it, write %s to .%[1]s-version", language, name, version)
	}
	return version, nil
}

// preferredVersion returns the newest version of a language on which the project's packages can be expected to install.
func (p *project) preferredVersion(language string) string {
	version := langversion.ForLockFiles(language, p.top().readFileStart)
	switch {
	case language == buildrules.Python:
		return p.preferredPython(version)
	case language == langversion.PHP && p.needsRedisExtension():
		return newestPHPWithRedis
	}
	return cmp.Or(version, langversion.Default(language))
}

func languageTitle(language string) string {
	if language == langversion.PHP {
		return "PHP"
	}
	return strings.ToUpper(language[:1]) + language[1:]
}
