package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/schema"
)

func (o Options) draftOptions(ctx context.Context) scaffold.Options {
	options := scaffold.Options{
		Name: o.Name, Routes: true, Port: o.Port, Host: o.Host, PortLabel: o.Label(schema.OptionPort),
		App: o.App, AppLabel: o.Label(schema.OptionApp), Databases: o.With, Variables: o.Variables,
	}
	if o.Toolchains != nil {
		options.OwnToolchain = func(language string) (string, bool) {
			version, err := o.Toolchains.OwnVersion(ctx, o.Name, language)
			return version, err == nil // the plan says that the version may differ, and the build reports a broken toolchain
		}
	}
	return options
}

// proposeProject proposes the module that was drafted for a Dockerfile, a program or a static site. It only reads o.Dir.
func proposeProject(ctx context.Context, draft *scaffold.Draft, o Options) (_ *proposal, err error) {
	if root, member := scaffold.EnclosingWorkspace(o.Dir); root != "" && len(draft.Module.Inputs) > 0 {
		return nil, &schema.LaunchError{Usage: true, Message: member + " needs the other files of its workspace", Hints: []string{
			fmt.Sprintf("mesh launch %q --app %q", root, member),
		}}
	}
	p := &proposal{Found: describeDraft(draft), Notes: draft.Notes, Decisions: draft.Decisions, Files: map[string][]byte{}}
	p.databases = draft.Databases
	p.expected = slices.DeleteFunc(draft.Required, func(name string) bool { _, given := o.Variables[name]; return given })
	for _, provision := range draft.Suggested {
		p.addDecision("the project has a driver for %s, but gets no server; %s provides one", provision, cmp.Or(o.Labels[schema.OptionWith], "--with "+provision))
	}
	p.useRouteForLocalAddresses(draft.Module, o)
	p.selectProjectConfig(draft, o)
	maps.Copy(p.Files, draft.Files)
	if p.Files[ModuleFile], err = FormatModuleJSON(draft.Module); err != nil {
		return nil, err
	}
	if p.Module, err = schema.ParseModule(ModuleFile, p.Files[ModuleFile]); err != nil {
		return nil, fmt.Errorf("the module for %s is invalid:\n%w", draft.From, err)
	}
	if draft.Files[draft.Module.Artifacts[buildrules.MainProcessID].Dockerfile] != nil { // the check reads files from the directory
		return p, nil
	}
	source, err := o.Rules.Source(ctx, o.Dir, p.Module)
	if err != nil {
		return nil, err
	}
	if problems := source.Check(p.Module); len(problems) > 0 {
		hints := []string{"mesh module init --routes writes a module.json to edit"}
		if problems[0].Remedy != "" {
			hints = append([]string{problems[0].Remedy}, hints...)
		}
		return nil, &schema.LaunchError{Message: fmt.Sprintf("found %s, but the project does not build: %s", draft.From, problems[0].Message), Hints: hints}
	}
	return p, nil
}

func describeDraft(draft *scaffold.Draft) string {
	parts := slices.Concat([]string{draft.Framework}, draft.Versions)
	if strings.HasPrefix(cmp.Or(draft.Versions...), draft.Framework+" ") {
		parts = parts[1:]
	}
	if draft.Static {
		parts = append(parts, languageNames[buildrules.Static])
	} else if len(draft.Versions) == 0 {
		parts = append(parts, languageNames[draft.Module.Artifacts[draft.Module.Resources[0].Artifact].Language])
	}
	found := strings.TrimSuffix(draft.From+": "+strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", "), ": ")
	for _, route := range draft.Module.Resources[0].Routes {
		found += fmt.Sprintf(" (port %d)", route.Port)
	}
	return strings.Join(append([]string{found}, draft.Processes...), ", ")
}

var languageNames = map[string]string{
	buildrules.Go: "Go", buildrules.Node: "Node", buildrules.Python: "Python", buildrules.Rust: "Rust", buildrules.Static: "static site",
}

// selectProjectConfig stores the variables as config, except those that would move the program away from its route.
func (p *proposal) selectProjectConfig(draft *scaffold.Draft, o Options) {
	container := &draft.Module.Resources[0]
	p.Config = maps.Clone(o.Variables)
	if draft.Static {
		maps.DeleteFunc(p.Config, func(name, _ string) bool {
			return draft.Module.BuildVariables == nil || !buildrules.IsPublicVariable(name)
		})
		if len(p.Config) < len(o.Variables) {
			p.Notes = append(p.Notes, "variables other than the build's are not stored, because a static site cannot read them")
		}
		return
	}
	if len(container.Routes) == 0 {
		return
	}
	if given, ok := p.Config["PORT"]; ok {
		delete(p.Config, "PORT")
		port := strconv.Itoa(container.Routes[0].Port)
		setEnvEverywhere(draft.Module, "PORT", port)
		if given != port {
			p.Notes = append(p.Notes, "PORT is set to "+port+", the port of the route; name another with "+o.Label(schema.OptionPort))
		}
	}
}
