package format

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Requirement is a logical line of a pip requirements file, or a dependency in pyproject.toml.
type Requirement struct {
	Text string // without comments and line breaks
	File string // set by [ReadRequirements]

	Name        string // normalised; empty for an option, a URL or a path
	Extras      []string
	Versions    string // such as ">=4.2,<5"
	Conditional bool   // it has an environment marker

	Include    string // the local file of -r, relative to the including file
	Constraint string // that of -c
	Path       string // of a local package, relative to pip's working directory
}

var (
	namedRequirement = regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9._-]*)\s*(?:\[([^\]]*)\])?($|[(<>=!~;@\s].*)`)
	versionClauses   = regexp.MustCompile(`^[\s(]*((?:[<>=!~]+\s*[\w.*+!]+[\s,]*)*)`)
	fileOption       = regexp.MustCompile(`^(-r|-c|--requirement|--constraint)[=\s]*(\S+)`)
	localRequirement = regexp.MustCompile(`^(?:(?:-e|--editable)[=\s]*)?([./][^\s\[;]*)`)
	pipComment       = regexp.MustCompile(`(^|\s)#.*`)
	nameSeparators   = regexp.MustCompile(`[-_.]+`)
)

// PythonPackageName normalises a distribution's name as in PEP 503.
func PythonPackageName(name string) string {
	return nameSeparators.ReplaceAllString(strings.ToLower(name), "-")
}

// ParseRequirement parses one logical line.
func ParseRequirement(text string) Requirement {
	r := Requirement{Text: strings.TrimSpace(text), Conditional: strings.Contains(text, ";")}
	if m := namedRequirement.FindStringSubmatch(r.Text); m != nil && !strings.HasSuffix(m[1], ".whl") {
		r.Name = PythonPackageName(m[1])
		r.Extras = strings.Fields(strings.ReplaceAll(m[2], ",", " "))
		r.Versions = strings.Join(strings.Fields(versionClauses.FindStringSubmatch(m[3])[1]), "")
	}
	if m := localRequirement.FindStringSubmatch(r.Text); m != nil {
		r.Path = m[1]
	}
	switch m := fileOption.FindStringSubmatch(r.Text); {
	case m == nil, strings.Contains(m[2], "://"):
	case m[1] == "-r", m[1] == "--requirement":
		r.Include = m[2]
	default:
		r.Constraint = m[2]
	}
	return r
}

// ParseRequirements returns the logical lines of one requirements file.
func ParseRequirements(text string) (all []Requirement) {
	var joined strings.Builder
	for line := range strings.SplitSeq(text+"\n", "\n") {
		line, continues := strings.CutSuffix(strings.TrimSpace(pipComment.ReplaceAllString(line, "")), `\`)
		joined.WriteString(line)
		if !continues && joined.Len() > 0 {
			all = append(all, ParseRequirement(joined.String()))
			joined.Reset()
		}
	}
	return all
}

// ReadRequirements parses a requirements file. As in pip, an included file's lines follow the line that includes it, because a
// later option such as --index-url replaces an earlier one. Each file is read once. read returns "" for a missing file.
func ReadRequirements(file string, read func(name string) (string, error)) ([]Requirement, error) {
	return appendRequirements(nil, file, read, map[string]bool{})
}

func appendRequirements(all []Requirement, file string, read func(name string) (string, error), seen map[string]bool) ([]Requirement, error) {
	if seen[file] {
		return all, nil
	}
	seen[file] = true
	text, err := read(file)
	if err != nil {
		return nil, err
	}
	for _, r := range ParseRequirements(text) {
		r.File = file
		all = append(all, r)
		if r.Include == "" {
			continue
		}
		all, err = appendRequirements(all, path.Join(path.Dir(file), r.Include), read, seen)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Pyproject is a pyproject.toml.
type Pyproject struct {
	Project struct {
		Name, Version string
		Dependencies  []string
		Python        string `toml:"requires-python"`
		Dynamic       []string
		Scripts       map[string]string
	}
	Tool struct {
		Poetry struct {
			Name, Version string
			Dependencies  map[string]any
			Scripts       map[string]any
		}
	}
}

// Requirements returns the dependencies for production, in the standard table and in Poetry's.
func (p Pyproject) Requirements() []Requirement {
	all := tableRequirements(p.Tool.Poetry.Dependencies)
	for _, text := range p.Project.Dependencies {
		all = append(all, ParseRequirement(text))
	}
	return all
}

// Pipfile is Pipenv's manifest.
type Pipfile struct{ Packages map[string]any }

// Requirements returns the dependencies for production.
func (p Pipfile) Requirements() []Requirement { return tableRequirements(p.Packages) }

// tableRequirements converts a table whose values are version ranges, or tables with "version" and "extras".
func tableRequirements(table map[string]any) (all []Requirement) {
	for _, name := range slices.Sorted(maps.Keys(table)) {
		versions, isText := table[name].(string)
		if !isText {
			versions, _ = Lookup(table[name], "version").(string)
		}
		r := Requirement{Name: PythonPackageName(name), Versions: versions}
		extras, _ := Lookup(table[name], "extras").([]any)
		for _, extra := range extras {
			if text, ok := extra.(string); ok {
				r.Extras = append(r.Extras, text)
			}
		}
		all = append(all, r)
	}
	return all
}
