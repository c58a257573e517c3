package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/reconcile/api"
)

var plainField = field{Name: "plain", Label: "Not secret", Kind: fieldCheckbox, Help: "Pages and plans then show the value."}

func variableForm(r *request) (*form, error) {
	value := field{Name: "value", Label: "Value", Kind: fieldLines, Secret: true, Help: "It is stored encrypted in the mesh, not in git."}
	plain := plainField
	current, err := callIfAllowed(r, api.ConfigList, api.ConfigRef{Module: r.module()})
	if err != nil {
		return nil, err
	}
	for _, v := range current.Variables {
		if v.Name == r.Query("name") && v.Plain {
			value.Value, plain.Value = v.Value, checked
		}
	}
	return &form{Title: "Set a variable of " + r.module(), Back: r.backToTab("Settings"), Fields: []field{
		{Name: "name", Label: "Name", Value: r.Query("name"), Required: true}, value, plain,
	}}, nil
}

func planVariable(r *request) (*plan, error) {
	if strings.Contains(r.value("name"), "=") {
		r.input.Set("name", "") // it has a value in it
		return nil, invalidField("name", "enter the value in the next field")
	}
	if trimSingleLine(r.value("value")) == "" && r.value(plainField.Name) == "" {
		return nil, invalidField("value", "enter the value; only a variable that is not secret can be empty")
	}
	return r.planConfig("name", api.ConfigChangeIn{Set: map[string]string{r.value("name"): variableValue(r.value("name"), r.value("value"))}})
}

// trimSingleLine removes the line break that is often pasted with a password. Text of several lines, such as a key, retains it.
func trimSingleLine(text string) string {
	if line, rest, _ := strings.Cut(text, "\n"); rest == "" {
		return line
	}
	return text
}

func envFileForm(r *request) (*form, error) {
	return &form{Title: "Paste a .env file for " + r.module(), Help: "Variables that it does not mention stay as they are.", Back: r.backToTab("Settings"),
		Fields: []field{{Name: "env", Label: "Variables", Kind: fieldLines, Secret: true, Pasted: true, Required: true, Help: "One NAME=value per line."}, plainField},
	}, nil
}

func planEnvFile(r *request) (*plan, error) {
	values, err := composefile.ParseEnvFile(".env", []byte(r.value("env")))
	switch {
	case err != nil:
		return nil, invalidField("env", "%v", err)
	case len(values) == 0:
		return nil, invalidField("env", "the text has no line of the form NAME=value")
	}
	return r.planConfig("env", api.ConfigChangeIn{Set: values})
}

func planUnsetVariable(r *request) (*plan, error) {
	if r.Query("name") == "" {
		return &plan{Title: "Remove a variable", Back: r.backToTab("Settings"), Nothing: "choose one of the module's variables"}, nil
	}
	return r.planConfig("", api.ConfigChangeIn{Unset: []string{r.Query("name")}})
}

// planRevealVariable reads the value only on confirmation, so that no URL shows it.
func planRevealVariable(r *request) (*plan, error) {
	in := api.ConfigGetIn{Module: r.module(), Name: r.Query("name")}
	back := r.backToTab("Settings")
	p := &plan{
		Title: "Reveal a variable of " + in.Module, Verb: "Reveal", Back: back,
		Steps: []planStep{{Title: "show the value of " + in.Name, Detail: "The audit log records that you have read it."}},
		issue: func(r *request) (*issued, error) {
			out, err := call(r, api.ConfigGet, in)
			if err != nil {
				return nil, err
			}
			next := link{Label: "Back to " + in.Module, URL: back.URL}
			return &issued{Title: in.Name, Use: "The next deploy of " + in.Module + " sets this value.", Text: out.Value, Stored: true, Next: next}, nil
		},
	}
	return p.needing(in.Name, "one of the module's variables"), nil
}

// planConfig attributes a refusal to the field blamed.
func (r *request) planConfig(blamed string, in api.ConfigChangeIn) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	if err := in.Check(); err != nil {
		return nil, invalidField(blamed, "%v", err)
	}
	in.Module, in.Plain = m.Module, r.value(plainField.Name) != ""
	current, err := callIfAllowed(r, api.ConfigList, in.ConfigRef)
	if err != nil {
		return nil, err
	}
	p := callPlan("Change the config of "+m.Module, "Save", r.backToTab("Settings"), api.ConfigChange, in)
	for _, name := range slices.Sorted(maps.Keys(in.Set)) {
		step := planStep{Title: "add " + name, Detail: "(secret)"}
		if slices.ContainsFunc(current.Variables, func(v api.ConfigVariable) bool { return v.Name == name }) {
			step.Title = "replace " + name
		}
		if in.Plain || in.Set[name] == "" {
			step.Detail = cmp.Or(in.Set[name], "(empty)")
		}
		p.Steps = append(p.Steps, step)
	}
	for _, name := range in.Unset {
		p.Steps = append(p.Steps, planStep{Title: "remove " + name})
	}
	return p.blaming(blamed).thenDeploy(m), nil
}

func secretForm(r *request) (*form, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(m.Secrets)), func(name string) bool { return !m.Secrets[name].Given })
	return &form{Title: "Set a secret of " + m.Module, Back: r.backToTab("Settings"), Fields: []field{
		{Name: "name", Label: "Secret", Kind: fieldChoice, Choices: choices(names...), Value: r.Query("name"), Help: "module.json declares these."},
		{Name: "value", Label: "Value", Kind: fieldLines, Secret: true, Required: true, Help: "It is sealed to the module's nodes, and the dashboard never shows it."},
	}}, nil
}

func planSecret(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	in := api.SecretGiveIn{Module: m.Module, Name: r.value("name"), Value: []byte(trimSingleLine(r.value("value")))}
	p := &plan{Title: "Set a secret of " + m.Module, Verb: "Save", Back: r.backToTab("Settings")}
	nodes := []string{""} // selects all nodes, present and future
	if !m.Secrets[in.Name].Shared {
		nodes = nil
		for _, replica := range m.Replicas.Nodes {
			if replica.Node != "" {
				nodes = append(nodes, replica.Node)
			}
		}
	}
	if len(nodes) == 0 {
		p.Blocked = []api.Blocked{{
			Message: in.Name + " has a value per node, and " + m.Module + " has no node yet",
			Remedy:  `declare it with "shared": true, or first run mesh place ` + m.Module,
		}}
	}
	p.Steps, p.basis = []planStep{{Title: "seal " + in.Name + " to " + cmp.Or(listNodes(nodes), "all of the module's nodes")}}, nodes
	p.apply = func(r *request) (string, error) {
		for _, in.Node = range nodes {
			if _, err := call(r, api.SecretGive, in); err != nil {
				return "", err
			}
		}
		return p.Back.URL, nil
	}
	return p.blaming("value").thenDeploy(m), nil
}

func planRotateSecret(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	in := api.SecretRotateIn{Module: m.Module, Name: r.Query("name")}
	if secret, declared := m.Secrets[in.Name]; !declared || secret.Given {
		return &plan{Title: "Rotate a secret", Back: r.backToTab("Settings"), Nothing: "choose one of the module's generated secrets"}, nil
	}
	p := callPlan("Rotate a secret of "+m.Module, "Rotate", r.backToTab("Settings"), api.SecretRotate, in, planStep{Title: "generate a new value for " + in.Name})
	p.warn("the old value is lost", "data that the application encrypted with it becomes unreadable")
	return p.thenDeploy(m), nil
}
