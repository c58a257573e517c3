package project

import (
	"bytes"
	"cmp"
	"strconv"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// applyFlags changes the proposal's module.json where it disagrees with a flag.
func (p *proposal) applyFlags(o Options) error {
	return p.edit(func(module *schema.Module) error {
		p.addDatabases(module, o)
		if artifact := module.Artifacts[imageArtifact]; o.image != "" {
			artifact.Reference = o.image
			module.Artifacts[imageArtifact] = artifact
		}
		if o.Port == 0 && o.Host == "" {
			return nil
		}
		container, route := inspection.WebRoute(module)
		if route == nil {
			return invalidOption(schema.OptionPort, `module.json has no route for %s or %s to change; add "routes": [{"port": PORT}] to a container`,
				o.Label(schema.OptionPort), o.Label(schema.OptionHost))
		}
		route.Host = cmp.Or(o.Host, route.Host)
		if o.Port != 0 {
			setWebPort(container, route.Port, o.Port)
		}
		return nil
	})
}

// edit applies a change to module.json. The file is only rewritten if the change has an effect.
func (p *proposal) edit(change func(*schema.Module) error) error {
	module, err := schema.ParseModule(ModuleFile, p.text)
	if err != nil {
		return err
	}
	before, _ := FormatModuleJSON(module) // a parsed module can be encoded
	if err := change(module); err != nil {
		return err
	}
	after, _ := FormatModuleJSON(module)
	if bytes.Equal(before, after) {
		return nil
	}
	if p.Files == nil {
		p.Files = map[string][]byte{}
	}
	p.text, p.Files[ModuleFile] = after, after
	p.Module, err = schema.ParseModule(ModuleFile, after)
	return err
}

// setWebPort replaces a port in a container's routes, health check and PORT variable.
func setWebPort(container *schema.Resource, old, port int) {
	for i, route := range container.Routes {
		if route.Port == old {
			container.Routes[i].Port = port
		}
	}
	if container.Health != nil && container.Health.Port == old {
		container.Health.Port = port
	}
	if container.Env["PORT"] == strconv.Itoa(old) {
		container.Env["PORT"] = strconv.Itoa(port)
	}
}
