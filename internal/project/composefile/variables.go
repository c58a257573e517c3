package composefile

import (
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// variables are the values that Compose files can interpolate.
type variables struct {
	values map[string]string
	// structural is the set of names that the Compose files use for images, ports, paths and the like.
	structural map[string]bool
	required   []string  // the unset variables that are used as in ${NAME:?}
	files      []envFile // .env, and then the env files of included projects
	// emptied holds the variable of each environment entry that is a plain ${NAME} without a value.
	emptied map[string]string
}

func (p *project) loadInterpolationVariables(module string) error {
	v := &p.variables
	v.values = map[string]string{"PWD": p.dir, "COMPOSE_PROJECT_NAME": module}
	v.structural = map[string]bool{}
	v.emptied = map[string]string{}
	file := filepath.Join(p.dir, ".env")
	if !p.files.isFile(file) {
		return nil
	}
	env, err := readEnvFile(file, types.Mapping(v.values).Clone().Resolve, noVariables)
	if err != nil {
		return err
	}
	v.files = []envFile{env}
	maps.Copy(v.values, env.values)
	return nil
}

// evaluateNow returns a variable's value for an import, with a placeholder for each secret in it.
func (p *project) evaluateNow(x schema.ConfigExpression, f field, use Use) string {
	value, set := f.values[x.Name]
	if p.budget.spend(len(value), "${"+x.Name+"}") != nil {
		return ""
	}
	operator, orEmpty := strings.CutPrefix(x.Operator, ":")
	if value = p.placeholders.mask(x.Name, value); !p.placeholders.pattern.MatchString(value) {
		p.warnOfInterpolatedVariable(x.Name, set, operator == "-")
	}
	set = set && (value != "" || !orEmpty)
	f.expanding = append(slices.Clip(f.expanding), x.Name)
	switch {
	case operator == "+" && set, operator == "-" && !set:
		return p.interpolate(x.Text, f, use)
	case operator == "?" && !set:
		p.variables.required = appendUnique(p.variables.required, x.Name)
		p.addErrorAt(f, "%s; set variables in .env, since import does not read the shell's environment",
			strings.TrimSuffix("required variable "+x.Name+" has no value: "+p.interpolate(x.Text, f, use), ": "))
	}
	return value
}

// declareRequiredVariables makes a secret of each unset variable that the project requires, as in ${PASSWORD:?}, unless it
// is part of an image, a port or the like.
func (p *project) declareRequiredVariables(found variables) {
	s := p.placeholders
	for _, name := range found.required {
		if !found.structural[name] && !slices.ContainsFunc(found.files, func(f envFile) bool { return f.values[name] != "" }) {
			p.variables.values[name] = s.prefix + strconv.Itoa(len(s.secrets)) + "x"
			s.secrets = append(s.secrets, secretVariable{name, filepath.Join(p.dir, ".env")})
		}
	}
}

func (p *project) warnOfInterpolatedVariable(name string, set, hasDefault bool) {
	switch where := "${" + name + "}"; {
	case name == "PWD":
	case name == "COMPOSE_PROJECT_NAME":
		p.addWarning(where, "replaced by the module's name, %s; if the project had another name, pass it with --name", p.variables.values[name])
	case set:
		p.addWarning(where, "its value in .env is written to module.json; use a setting if it differs between nodes")
	case hasDefault:
		p.addWarning(where, "its default is written to module.json; use a setting if it differs between nodes")
	default:
		p.addWarning(where, "not set in .env, so it is empty; import does not read the shell's variables")
	}
}
