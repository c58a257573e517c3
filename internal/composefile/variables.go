package composefile

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
)

// variables are the values that Compose files can interpolate.
type variables struct {
	values map[string]string
	dotEnv map[string]string // the variables that .env defines
	// passedThrough is the set of names that the Compose files list without a value, to take it from .env.
	passedThrough map[string]bool
	// private is the set of variables to treat as secrets: those that look like a password or token and come
	// from a .env file that Git ignores.
	private map[string]bool
	// tagged is a second copy of the project, loaded with a random suffix on each secret value. The suffix
	// shows where a secret was interpolated. Searching for the value alone could also match literal text in
	// the Compose file.
	tagged *types.Project
	// mark replaces each secret value in a string with "\x00NAME\x00", where NAME is the secret's variable.
	// Use it only on strings from the tagged project, because it recognises a secret by the random suffix
	// added there.
	mark *strings.Replacer
}

// sensitiveName and urlPassword recognise variables that probably hold a secret.
var (
	sensitiveName = regexp.MustCompile(`(?i)(passw(or)?d|passphrase|_pass|_pwd?|_salt|secret|token|(api|private|secret|access|app|encryption)_?key(_base)?)$`)
	urlPassword   = regexp.MustCompile(`://[^/@\s:]*:[^/@\s]+@`)
)

func variableLooksSecret(name, value string) bool {
	return (value != "" && sensitiveName.MatchString(name)) || urlPassword.MatchString(value)
}

func (p *project) loadInterpolationVariables(ctx context.Context, module string) error {
	v := &p.variables
	v.values = map[string]string{"PWD": p.dir, "COMPOSE_PROJECT_NAME": module}
	v.private, v.passedThrough = map[string]bool{}, map[string]bool{}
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
	v.dotEnv = env.values
	ignored := !p.repository.hasCommittableContent(ctx, file)
	for name, value := range v.dotEnv {
		v.values[name], v.private[name] = value, ignored && variableLooksSecret(name, value)
	}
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
		if !p.variables.private[name] {
			p.warnOfInterpolatedVariable(text, name, set)
		}
		return value, set
	})
	if err != nil {
		return "", fmt.Errorf("%w; set variables in .env, since import does not read the shell's environment", err)
	}
	if source, _, _ := strings.Cut(result, ":"); strings.HasPrefix(filepath.Clean(source), "..") {
		p.parentPaths = append(p.parentPaths, filepath.Join(p.dir, source))
	}
	return result, nil
}

// reloadWithTaggedSecrets loads the Compose project a second time, with a random tag appended to the value of
// each secret variable. It stores the result in p.variables.tagged. Searching that project for the tags shows
// which fields use a secret.
func (p *project) reloadWithTaggedSecrets(ctx context.Context, details types.ConfigDetails, configure func(*loader.Options)) (err error) {
	v := &p.variables
	details.Environment = maps.Clone(details.Environment)
	var pairs []string
	for name, private := range v.private {
		if private {
			details.Environment[name] += rand.Text()
			pairs = append(pairs, details.Environment[name], "\x00"+name+"\x00")
		}
	}
	if v.tagged, v.mark = p.Project, strings.NewReplacer(pairs...); len(pairs) == 0 {
		return nil
	}
	v.tagged, err = loader.LoadWithContext(ctx, details, configure, func(o *loader.Options) {
		o.Interpolate.Substitute, o.SkipConsistencyCheck = template.Substitute, true
	})
	if err != nil {
		return fmt.Errorf("%s; this field cannot hold a secret, but uses a variable from the git-ignored .env that is named like one: rename the variable",
			strings.ReplaceAll(v.mark.Replace(err.Error()), "\x00", ""))
	}
	return nil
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
