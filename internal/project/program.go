package project

import (
	"context"
	"fmt"
	"maps"
	"strconv"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/internal/scaffold"
	"github.com/mesh-control/mesh/schema"
)

// proposeProject proposes a module for a Dockerfile, a program or a static site. It only reads o.Dir. If it finds none of
// them, it returns [scaffold.ErrNoProject] or a [*scaffold.UnsupportedError].
func proposeProject(ctx context.Context, o Options) (*proposal, error) {
	draft, err := DraftUnlessServed(ctx, o.Rules, o.Dir, scaffold.Options{
		Name: o.Name, Routes: true, Port: o.Port, Host: o.Host, PortLabel: o.Label(schema.OptionPort),
	})
	if err != nil {
		return nil, err
	}
	p := &proposal{Proposal: schema.Proposal{Found: describeDraft(draft), Notes: draft.Notes, Files: map[string][]byte{}}}
	p.selectProjectConfig(draft, o)
	maps.Copy(p.Files, draft.Files)
	if p.Files[ModuleFile], err = FormatModuleJSON(draft.Module); err != nil {
		return nil, err
	}
	if p.Module, err = schema.ParseModule(ModuleFile, p.Files[ModuleFile]); err != nil {
		return nil, fmt.Errorf("the module for %s is invalid:\n%w", draft.From, err)
	}
	if len(draft.Files) > 0 { // the check reads files from the directory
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
	found := draft.From
	for _, artifact := range draft.Module.Artifacts {
		if name := languageNames[artifact.Language]; name != "" {
			found += ": " + name
		}
	}
	for _, route := range draft.Module.Resources[0].Routes {
		found += fmt.Sprintf(" (port %d)", route.Port)
	}
	return found
}

var languageNames = map[string]string{
	buildrules.Go: "Go", buildrules.Node: "Node", buildrules.Python: "Python", buildrules.Rust: "Rust", buildrules.Static: "static site",
}

// selectProjectConfig stores the variables as config, except those that would move the program away from its route.
func (p *proposal) selectProjectConfig(draft *scaffold.Draft, o Options) {
	container := &draft.Module.Resources[0]
	if draft.Module.Artifacts[container.Artifact].Language == buildrules.Static {
		if len(o.Variables) > 0 {
			p.Notes = append(p.Notes, "the variables are not stored, because a static site cannot read them")
		}
		return
	}
	p.Config = maps.Clone(o.Variables)
	if len(container.Routes) == 0 {
		return
	}
	if given, ok := p.Config["PORT"]; ok {
		delete(p.Config, "PORT")
		port := strconv.Itoa(container.Routes[0].Port)
		container.Env = map[string]string{"PORT": port} // a draft sets no other variable
		if given != port {
			p.Notes = append(p.Notes, "PORT is set to "+port+", the port of the route; name another with "+o.Label(schema.OptionPort))
		}
	}
}
