package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/schema"
)

// proposeCompose starts the proposal for a Compose project without a module.json.
func proposeCompose(o Options) (*proposal, error) {
	p := &proposal{}
	p.Module = &schema.Module{Name: o.Name, Compose: &schema.Compose{Update: schema.UpdateOnRequestWithData, Strict: !o.lenient}}
	for _, file := range o.ComposeFiles {
		p.Module.Compose.Files = append(p.Module.Compose.Files, filepath.ToSlash(file))
	}
	text, err := FormatModuleJSON(p.Module)
	if err != nil {
		return nil, err
	}
	p.Files = map[string][]byte{ModuleFile: text}
	return p, nil
}

// completeCompose applies the flags to a Compose module, expands it and checks the result.
func completeCompose(ctx context.Context, p *proposal, o Options) error {
	if files := p.Module.Compose.Files; o.ComposeFiles != nil && !slices.Contains(files, filepath.ToSlash(o.ComposeFiles[0])) {
		return usageError("the project's module.json uses %s; leave the argument out, or change compose.files", strings.Join(files, ", "))
	}
	source, err := o.Rules.Source(ctx, o.Dir, p.Module)
	if err != nil {
		return err
	}
	hints := composefile.Hints{GuessRoutes: p.Files != nil, Port: o.Port, Host: o.Host, Variables: o.Variables, Protected: o.Protected}
	var expansion *composefile.Expansion
	err = p.edit(func(module *schema.Module) error {
		p.addComposeDatabases(module, o)
		propose := func(plain []string) error {
			if err = addPlainVariables(module.Compose, plain, o.Variables); err == nil {
				expansion, err = composefile.Propose(ctx, source.Tree(), source.Path(), module, hints)
			}
			return err
		}
		if err := propose(o.Plain); err != nil || !hints.GuessRoutes {
			return err
		}
		hasNewSecrets, err := p.generateComposeSecrets(ctx, module, expansion, o)
		if err != nil {
			return err
		}
		hasNewRoutes := p.reviewOverride(ctx, source, module, expansion, o)
		if hasNewSecrets || hasNewRoutes {
			if err := propose(nil); err != nil {
				return err
			}
		}
		if slices.ContainsFunc(expansion.Variables, isPublicBuildArg) {
			module.BuildVariables, expansion.Module.BuildVariables = []string{}, []string{}
		}
		if public := askAboutBuildArgs(expansion, o); len(public) > 0 {
			return propose(public)
		}
		return nil
	})
	if err != nil {
		return err
	}
	p.Module = expansion.Module
	if err := p.describeCompose(expansion, o); err != nil {
		return err
	}
	if hints.GuessRoutes { // later, the config may have the variables
		if err := p.refuseMissingEnvFiles(expansion.Files, o); err != nil {
			return err
		}
	}
	if err := p.checkComposePlaceholders(); err != nil {
		return err
	}
	if problems := source.Check(p.Module); len(problems) > 0 {
		message := fmt.Sprintf("found %s\nthe Compose project does not build: %s", p.Found, problems[0].Message)
		return &schema.LaunchError{Message: message, Hints: []string{problems[0].Remedy}}
	}
	return nil
}

func (p *proposal) addComposeDatabases(module *schema.Module, o Options) {
	services := schema.Module{Requires: module.Requires, Resources: []schema.Resource{{Type: schema.TypeContainer, Env: module.Compose.Env}}}
	p.addDatabases(&services, o)
	module.Requires, module.Compose.Env = services.Requires, services.Resources[0].Env
}

// addPlainVariables writes the values of --plain to compose.variables.
func addPlainVariables(project *schema.Compose, plain []string, given map[string]string) error {
	for _, arg := range plain {
		name, value, found := strings.Cut(arg, "=")
		if !found {
			value, found = given[name]
		}
		if !found {
			return invalidOption(schema.OptionPlain, "--plain %s: the env file has no such variable; write --plain %[1]s=VALUE", name)
		}
		if project.Variables == nil {
			project.Variables = map[string]string{}
		}
		project.Variables[name] = value
	}
	return nil
}

// askAboutBuildArgs returns the build arguments that the user allows to be copied from the env file.
func askAboutBuildArgs(expansion *composefile.Expansion, o Options) (public []string) {
	var asked []string
	for _, v := range expansion.Variables {
		_, isCopied := expansion.Module.Compose.Variables[v.Name]
		needsCopy := v.Use == composefile.UseBuildArg && !isCopied && !isPublicBuildArg(v)
		if o.AllowBuildArg == nil || !needsCopy || o.Variables[v.Name] == "" || slices.Contains(asked, v.Name) {
			continue
		}
		asked = append(asked, v.Name)
		if o.AllowBuildArg(v.Name) {
			public = append(public, v.Name)
		}
	}
	return public
}

// describeCompose completes the proposal for an expanded module.
func (p *proposal) describeCompose(expansion *composefile.Expansion, o Options) error {
	module := expansion.Module
	p.Config = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(o.Variables)) {
		if _, isSupplied := module.Compose.Env[name]; isSupplied {
			p.Notes = append(p.Notes, name+" is not stored, because the mesh provides it")
		} else {
			p.Config[name] = o.Variables[name]
		}
	}
	var services []string
	for _, r := range module.Resources {
		if len(r.Routes) > 0 {
			services = append(services, fmt.Sprintf("%s (port %d)", r.ID, r.Routes[0].Port))
		} else if slices.Contains(expansion.Services, r.ID) {
			services = append(services, r.ID)
		}
		for _, port := range r.Ports {
			published := port.Published()
			if port.Internal {
				p.addDecision(`port %d/%s of %s is private, for the mesh's nodes; to make it public, give it "mode: host"`, published.Host, published.Protocol, r.ID)
				continue
			}
			p.addDecision("%s publishes port %d/%s on %s", r.ID, published.Host, published.Protocol,
				cmp.Or(port.Address, "all of the node's addresses, as far as its firewall allows"))
		}
	}
	p.Found = strings.Join(module.Compose.Files, ", ") + ": " + strings.Join(services, ", ")
	if !schema.HasRoutes(module.Resources) && !expansion.AwaitsProtection {
		p.addDecision("no service has a web port that is meant for visitors, so the module gets no address; to make a port public, name it with %s", o.Label(schema.OptionPort))
	}
	for _, name := range slices.Sorted(maps.Keys(module.Compose.Variables)) {
		value := module.Compose.Variables[name]
		if given := o.Variables[name]; given != "" && given != value {
			p.Notes = append(p.Notes, fmt.Sprintf("%s is %s in module.json, but not in the env file; %s %[1]s copies it", name, value, o.Label(schema.OptionPlain)))
			continue
		}
		p.Notes = append(p.Notes, fmt.Sprintf("%s=%s is in module.json, where it is not secret", name, value))
	}
	if len(module.OwnSecrets) > 0 {
		p.Notes = append(p.Notes, "secrets of the module: "+strings.Join(slices.Sorted(maps.Keys(module.OwnSecrets)), ", "))
	}
	for _, file := range expansion.Files {
		if err := p.addUncommittedFile(o, file); err != nil {
			return err
		}
	}
	p.describeVariables(expansion.Variables, o)
	p.addComposeNotes(expansion.Notes)
	return nil
}

// addUncommittedFile puts the content of a file that will not be uploaded into the config.
func (p *proposal) addUncommittedFile(o Options, file composefile.ConfigFile) error {
	if file.IsEnv && file.Name == "" && len(o.Variables) > 0 {
		return nil
	}
	if file.IsEnv && file.Name != "" {
		p.Notes = append(p.Notes, fmt.Sprintf("the variables of %s come from the config; after the launch: mesh config set %s %sNAME=VALUE", file.Path, p.Module.Name, file.Name))
	}
	// The project chose the path, so it must not lead to another file of this machine.
	root, err := os.OpenRoot(o.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	isGits := slices.Contains(strings.Split(file.Path, "/"), ".git") // its config may hold the user's token
	if info, err := root.Stat(file.Path); err != nil || !info.Mode().IsRegular() || isGits {
		return nil //nolint:nilerr // a required file is reported as missing
	}
	name := filepath.Join(o.Dir, file.Path)
	if file.IsEnv {
		values, err := composefile.ReadEnvFile(name)
		for key, value := range values {
			p.Config[file.Name+key] = value
		}
		return err
	}
	content, err := input.ReadFile(name, schema.MaxContainerFile)
	if err != nil {
		return err
	}
	if !utf8.Valid(content) || slices.Contains(content, 0) {
		return fmt.Errorf("%s is binary, so the config cannot hold it; commit it, or put it on the node and mount that path", file.Path)
	}
	p.Config[file.Name] = string(content)
	p.Notes = append(p.Notes, fmt.Sprintf("%s is not uploaded; its content is stored in the config as %s", file.Path, file.Name))
	return nil
}

// describeVariables lists the variables that must or can still be set, and the given ones that have no effect.
func (p *proposal) describeVariables(variables []composefile.Variable, o Options) {
	var empty, ignored []string
	for _, v := range variables {
		_, isCopied := p.Module.Compose.Variables[v.Name]
		switch {
		case comesFromConfig(p.Module, v) && p.Config[v.Name] != "", isCopied:
		case v.Required:
			p.Missing = append(p.Missing, v.Name)
		case comesFromConfig(p.Module, v) && !v.HasDefault:
			empty = append(empty, v.Name)
		case !comesFromConfig(p.Module, v) && (o.Variables[v.Name] != "" || !v.HasDefault) && !slices.Contains(ignored, v.Name):
			ignored = append(ignored, v.Name)
			p.Notes = append(p.Notes, v.Where+": "+describeBuildVariable(v, o.Labels[schema.OptionPlain]))
		}
	}
	p.Missing, empty = slices.Compact(slices.Sorted(slices.Values(p.Missing))), slices.Compact(slices.Sorted(slices.Values(empty)))
	if empty = slices.DeleteFunc(empty, func(name string) bool { return slices.Contains(p.Missing, name) }); len(empty) > 0 {
		p.Notes = append(p.Notes, "empty unless you set them with "+cmp.Or(o.Labels[schema.OptionVariables], "--env-file")+": "+listVariables(empty))
	}
}
