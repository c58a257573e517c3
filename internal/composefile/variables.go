package composefile

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"
)

// variables are the values that Compose files can interpolate.
type variables struct {
	values map[string]string
	dotEnv map[string]string // the variables that .env defines
	// passedThrough is the set of names that the Compose files list without a value, to take it from .env.
	passedThrough map[string]bool
	// structural is the set of names that the Compose files use for images, ports, paths and the like.
	structural map[string]bool
	files      []envFile // .env, and then the env files of included projects
}

func (p *project) loadInterpolationVariables(module string) error {
	v := &p.variables
	v.values = map[string]string{"PWD": p.dir, "COMPOSE_PROJECT_NAME": module}
	v.structural, v.passedThrough = map[string]bool{}, map[string]bool{}
	file := filepath.Join(p.dir, ".env")
	if !pathExists(file) || isDirectory(file) { // a Python virtual environment is often called .env
		return nil
	}
	env, err := readEnvFile(file, types.Mapping(v.values).Clone().Resolve, noVariables)
	if err != nil {
		return err
	}
	if err := p.warnOfAlteredDotEnvValues(env); err != nil {
		return err
	}
	v.dotEnv, v.files = env.values, []envFile{env}
	maps.Copy(v.values, env.values)
	return nil
}

// interpolateVariables expands the variables in one string of a Compose file, and warns that their values are
// fixed at import time.
func (p *project) interpolateVariables(text string, lookup template.Mapping) (string, error) {
	if value, passedThrough := lookup(text); passedThrough { // compose-go copies the value if text is an entry of "environment"
		if err := p.budget.spend(len(value), text); err != nil {
			return "", err
		}
	}
	result, err := p.budget.substitute(text, func(name string) (string, bool) {
		value, set := lookup(name)
		masked := p.placeholders.mask(name, value)
		if !strings.HasPrefix(masked, p.placeholders.prefix) && masked == value {
			p.warnOfInterpolatedVariable(text, name, set)
		}
		return masked, set
	})
	if err != nil {
		return "", fmt.Errorf("%w; set variables in .env, since import does not read the shell's environment", err)
	}
	if source, _, _ := strings.Cut(result, ":"); strings.HasPrefix(filepath.Clean(source), "..") {
		p.parentPaths = append(p.parentPaths, filepath.Join(p.dir, source))
	}
	return result, nil
}

var requiredReference = regexp.MustCompile(`\$\$|\$\{(\w+):?\?`)

// declareRequiredVariables makes a secret of each unset variable that the project requires, as in ${PASSWORD:?}, unless it
// is part of an image, a port or the like.
func (p *project) declareRequiredVariables() {
	s, v := p.placeholders, &p.variables
	var visit func(n *yaml.Node)
	visit = func(n *yaml.Node) {
		for _, match := range requiredReference.FindAllStringSubmatch(n.Value, -1) {
			isDefined := func(f envFile) bool { return f.values[match[1]] != "" }
			if name := match[1]; name != "" && v.values[name] == "" && !v.structural[name] && !slices.ContainsFunc(v.files, isDefined) {
				v.values[name] = s.prefix + strconv.Itoa(len(s.secrets)) + "x"
				s.secrets = append(s.secrets, secretVariable{name, filepath.Join(p.dir, ".env")})
			}
		}
		for _, child := range n.Content {
			visit(child)
		}
	}
	for _, documents := range sortedByKey(p.documents) {
		for _, document := range documents {
			visit(document)
		}
	}
}

func (p *project) warnOfInterpolatedVariable(text, name string, set bool) {
	switch where := "${" + name + "}"; {
	case name == "PWD":
	case name == "COMPOSE_PROJECT_NAME":
		p.addWarning(where, "replaced by the module's name, %s; if the project had another name, pass it with --name", p.variables.values[name])
	case set:
		p.addWarning(where, "its value in .env is written to module.json; use a setting if it differs between nodes")
	case strings.Contains(text, "${"+name+":-"), strings.Contains(text, "${"+name+"-"):
		p.addWarning(where, "its default is written to module.json; use a setting if it differs between nodes")
	default:
		p.addWarning(where, "not set in .env, so it is empty; import does not read the shell's variables")
	}
}
