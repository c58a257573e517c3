package scaffold

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/internal/langversion"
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
func DatabaseVariables(builder Builder) map[string]map[string]string {
	p := newProject("", Options{}, builder, filesByName(builder))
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
	case language == buildrules.Node, detected == buildrules.Rust:
		return false
	case detected == buildrules.Go: // Hugo's modules use go.mod
		return !slices.ContainsFunc(p.builder.GoPrograms(), func(dir string) bool { return !auxiliary.MatchString(dir) })
	case language == buildrules.Python:
		return detected == buildrules.Node && p.readNodePackage().Scripts["start"] == ""
	}
	return true
}

// dependsOn reports whether the project declares any of the packages.
func (p *project) dependsOn(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return p.dependencies[name] != "" })
}

var (
	requirementLine  = regexp.MustCompile(`(?m)^\s*([A-Za-z][\w.-]*)`)
	requirementsFile = regexp.MustCompile(`(?m)^\s*(?:-r|--requirement)[ =]*(\S+)`)
	gemLine          = regexp.MustCompile(`(?m)^\s*gem[ (]+["']([\w-]+)`)
	developmentGems  = regexp.MustCompile(`(?ms)^group(?:[ ,]+:(?:development|test))+ do.*?^end|^gem[^\n]*group: *\[?:(?:development|test)`)
	mixDependency    = regexp.MustCompile(`\{:(\w+),`)
	javaGroup        = regexp.MustCompile(`(?:<groupId>|["'])([a-z]+(?:\.\w+)+)`)
	dotnetSDK        = regexp.MustCompile(`Sdk="([\w.]+)"`)
	djangoImport     = regexp.MustCompile(`from (django)\.core`)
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
		add("package.json", slices.Collect(maps.Keys(p.readNodePackage().allDependencies()))...)
	case buildrules.Python:
		scan(djangoImport, "manage.py")
		scan(requirementLine, append(p.requirementsFiles(), "Pipfile")...)
		add("pyproject.toml", p.pyprojectDependencies()...)
	case langversion.Ruby:
		add("Gemfile", allGroups(gemLine, developmentGems.ReplaceAllString(p.readCode("Gemfile"), ""))...)
	case langversion.PHP:
		var composer struct{ Require map[string]any }
		_ = json.Unmarshal([]byte(p.readFileStart("composer.json")), &composer) // the build reports an invalid file
		add("composer.json", slices.Collect(maps.Keys(composer.Require))...)
	case elixir:
		scan(mixDependency, "mix.exs")
	case java:
		scan(javaGroup, "pom.xml", "build.gradle*")
	case dotnet:
		if p.glob("*.??proj", "*.sln*") != nil {
			scan(dotnetSDK, "*.??proj", "*/*.??proj", "src/*/*.??proj")
		}
	}
	return found
}

// requirementsFiles returns requirements.txt and the files that it includes.
func (p *project) requirementsFiles() []string {
	files := []string{"requirements.txt"}
	for i := 0; i < len(files); i++ {
		for _, name := range allGroups(requirementsFile, p.readFileStart(files[i])) {
			if name = path.Join(path.Dir(files[i]), name); p.hasFile(name) && !slices.Contains(files, name) {
				files = append(files, name)
			}
		}
	}
	return files
}

func (p *project) pyprojectDependencies() []string {
	var file struct {
		Project struct{ Dependencies []string }
		Tool    struct {
			Poetry struct{ Dependencies map[string]any }
		}
	}
	_ = toml.Unmarshal([]byte(p.readFileStart("pyproject.toml")), &file) // the check of the module reports an invalid file
	return slices.AppendSeq(allGroups(requirementLine, strings.Join(file.Project.Dependencies, "\n")), maps.Keys(file.Tool.Poetry.Dependencies))
}

// readCode returns the text of the matching files, without comment lines.
func (p *project) readCode(patterns ...string) string {
	var text strings.Builder
	for _, name := range p.glob(patterns...) {
		if text.Len() < maxSources {
			text.WriteString(commentLine.ReplaceAllString(p.readFileStart(name), "") + "\n")
		}
	}
	return text.String()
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
	version := declared.Choose(cmp.Or(p.preferredVersion, langversion.Default(language)))
	name := cmp.Or(map[string]string{langversion.PHP: "PHP"}[language], strings.ToUpper(language[:1])+language[1:]) + " " + version
	switch {
	case version == "" && !declared.Allows(""):
		return "", fmt.Errorf("%s: no %s version is in the declared range; correct it", declared.File, language)
	case version == "":
	case declared.File == "":
		p.Versions = append(p.Versions, name)
	default:
		p.Versions = append(p.Versions, name+" from "+declared.File)
	}
	return version, nil
}
