package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// maxInterpolated limits the text that a config adds to one module, because a manifest can repeat a variable at will.
const maxInterpolated = 4 << 20

// interpolator replaces a Compose module's references to its config. A plain value becomes text, and any other a
// reference to a secret.
type interpolator struct {
	referenceExpander
	config  map[string]Variable
	missing []string // the required variables that have no value
	// encrypted is a SOPS file that has one of the missing variables, if any.
	encrypted string
	size      int
	problem   *api.Blocked
}

// interpolateConfig returns the module's unexpanded resources with its config applied as Compose would apply it.
func (e referenceExpander) interpolateConfig() ([]schema.Resource, *api.Blocked) {
	resources := slices.Clone(e.document.Resources)
	if e.document.Compose == nil {
		for i, r := range resources {
			resources[i] = e.withConfig(r)
		}
		return resources, nil
	}
	p := &interpolator{referenceExpander: e, config: map[string]Variable{}}
	for _, v := range e.input.Config[e.module] {
		p.config[v.Name] = v
	}
	for i := range resources {
		if resources[i].RunsImage() {
			p.interpolateResource(&resources[i])
		}
	}
	if len(p.missing) == 0 {
		return resources, p.problem
	}
	slices.Sort(p.missing)
	missing := slices.Compact(p.missing)
	blocked := &api.Blocked{
		Module: e.module, Reason: ConfigMissing, Remedy: SetConfigCommand(e.module, missing),
		Message: "its Compose file requires a value for " + strings.Join(missing, ", "),
	}
	if p.encrypted != "" {
		blocked.Message += "; " + p.encrypted + " is encrypted, so its values must come from the config"
		blocked.Remedy = fmt.Sprintf(`add %s to "files" of the module's "config" in mesh.json and apply it, or run mesh config import %s %[1]s`,
			p.encrypted, e.module)
	}
	return nil, blocked
}

// SetConfigCommand returns the command with which an operator sets variables.
func SetConfigCommand(module string, names []string) string {
	if len(names) == 1 && strings.HasPrefix(names[0], schema.ConfigFilePrefix) {
		return "mesh config set " + module + " " + names[0] + " < FILE"
	}
	return "mesh config set " + module + " " + strings.Join(names, "=… ") + "=…"
}

func (p *interpolator) interpolateResource(r *schema.Resource) {
	env := p.envFileVariables(r.ID)
	for _, name := range slices.Sorted(maps.Keys(r.Env)) {
		if text, omit := p.interpolate(r.Env[name]); !omit {
			env[name] = text
		}
	}
	r.Env, r.Files = env, slices.Clone(r.Files)
	for i, file := range r.Files {
		if file.Content != nil {
			text, _ := p.interpolate(*file.Content)
			r.Files[i].Content = &text
		}
	}
	if r.Health != nil {
		r.Health = new(*r.Health)
	}
	for _, command := range r.Commands() {
		var words []string
		for _, word := range *command {
			if text, omit := p.interpolate(word); !omit {
				words = append(words, text)
				references, _ := schema.References(text) // syntax errors are reported when the text is expanded
				r.ExpandCommand = r.ExpandCommand || slices.ContainsFunc(references, func(r schema.Reference) bool { return r.SecretKey() != "" })
			}
		}
		*command = words
	}
}

// envFileVariables returns the variables that stand for a container's env files.
func (p *interpolator) envFileVariables(container string) map[string]string {
	env := map[string]string{}
	for _, prefix := range p.document.Compose.EnvFiles[container] {
		for _, v := range p.input.Config[p.module] {
			if name, found := nameInEnvFile(v.Name, prefix); found {
				env[name], _ = p.interpolate(schema.ConfigExpression{Name: v.Name}.Reference().String())
			}
		}
	}
	return env
}

// nameInEnvFile returns the name that a config variable has in the env file with the given prefix, if it belongs to that file.
func nameInEnvFile(variable, prefix string) (name string, found bool) {
	name, matches := strings.CutPrefix(variable, prefix)
	// The prefix of another env file stays private even after the project has stopped using that file.
	isOthers := strings.HasPrefix(name, schema.ConfigFilePrefix) || strings.HasPrefix(name, schema.ConfigEnvPrefix)
	isName := name != "" && !strings.ContainsAny(name[:1], "0123456789.-")
	return name, matches && isName && !isOthers
}

// UnusedVariables returns the config variables that a Compose module gives to no container. Any other module uses them all.
func UnusedVariables(document schema.Manifest, variables []string) []string {
	if document.Compose == nil {
		return nil
	}
	referenced := map[string]bool{}
	var scan func(text string)
	scan = func(text string) {
		references, _ := schema.References(text) // syntax errors are reported when the text is expanded
		for _, r := range references {
			if r.Kind == schema.RefConfig {
				referenced[r.Name] = true
				scan(r.ConfigExpression().Text)
			}
		}
	}
	for _, r := range document.Resources {
		for _, prefix := range document.Compose.EnvFiles[r.ID] {
			for _, variable := range variables {
				name, found := nameInEnvFile(variable, prefix)
				if _, isOverridden := r.Env[name]; found && !isOverridden {
					referenced[variable] = true
				}
			}
		}
		for _, text := range r.Env {
			scan(text)
		}
		for _, file := range r.Files {
			if file.Content != nil {
				scan(*file.Content)
			}
		}
		for _, command := range r.Commands() {
			for _, word := range *command {
				scan(word)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(variables), func(variable string) bool { return referenced[variable] })
}

// interpolate returns text without references to the config. omit is set if an optional variable has left it empty.
func (p *interpolator) interpolate(text string) (result string, omit bool) {
	var kept []schema.Reference
	var resolve func(schema.Reference) (string, error)
	resolve = func(r schema.Reference) (string, error) {
		if r.Kind != schema.RefConfig {
			kept = append(kept, r)
			return secretMarker, nil
		}
		x := r.ConfigExpression()
		omit = omit || x.Optional
		v, set := p.config[x.Name]
		if isEmpty := v.Sealed == nil && v.Value == ""; isEmpty && strings.HasPrefix(x.Operator, ":") {
			set = false
		}
		switch operator := strings.TrimPrefix(x.Operator, ":"); {
		case operator == "-" && !set, operator == "+" && set:
			return schema.Expand(x.Text, resolve)
		case operator == "?" && !set:
			p.missing = append(p.missing, x.Name)
			p.encrypted = cmp.Or(p.encrypted, x.EncryptedFile())
		case v.Sealed != nil:
			p.sealedValues[v.reference().SecretKey()] = *v.Sealed
			return resolve(v.reference())
		}
		if p.size += len(v.Value); p.size > maxInterpolated {
			return "", fmt.Errorf("with %s, the config adds more than %d MiB to the module", x.Name, maxInterpolated>>20)
		}
		return v.Value, nil
	}
	expanded, err := schema.Expand(text, resolve)
	if err != nil {
		p.problem = &api.Blocked{Module: p.module, Reason: SettingInvalid, Message: err.Error(), Remedy: "use the variable less often, or shorten its value"}
		return "", false
	}
	result, blocked := p.restoreReferences(expanded, kept)
	p.problem = cmp.Or(p.problem, blocked)
	return result, omit && result == ""
}
