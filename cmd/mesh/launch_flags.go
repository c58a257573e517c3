package main

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// databaseVariables lists, for each value of --with, the variables that get its URL, unless the mesh already provides them.
var databaseVariables = map[string][]string{
	"postgresql": {"DATABASE_URL"}, "mysql": {"MYSQL_URL", "DATABASE_URL"}, "redis": {"REDIS_URL"},
}

// applyFlags changes the proposal's module.json where it disagrees with a flag.
func (p *proposal) applyFlags(o launchOptions) error {
	return p.edit(func(module *schema.Module) error {
		if slices.Contains(o.with, "postgresql") { // first, so that it gets DATABASE_URL
			p.addDatabase(module, "postgresql")
		}
		for _, provision := range o.with {
			p.addDatabase(module, provision)
		}
		if artifact := module.Artifacts[imageArtifact]; o.image != "" {
			artifact.Reference = o.image
			module.Artifacts[imageArtifact] = artifact
		}
		if o.port == 0 && o.host == "" {
			return nil
		}
		container, route := webRoute(module)
		if route == nil {
			return usageError(`module.json has no route for --port or --host to change; add "routes": [{"port": PORT}] to a container`)
		}
		route.Host = cmp.Or(o.host, route.Host)
		if o.port != 0 {
			setWebPort(container, route.Port, o.port)
		}
		return nil
	})
}

// edit applies a change to module.json. The file is only rewritten if the change has an effect.
func (p *proposal) edit(change func(*schema.Module) error) error {
	module, err := schema.ParseModule(moduleFile, p.text)
	if err != nil {
		return err
	}
	before, _ := formatModuleJSON(module) // a parsed module can be encoded
	if err := change(module); err != nil {
		return err
	}
	after, _ := formatModuleJSON(module)
	if bytes.Equal(before, after) {
		return nil
	}
	if p.files == nil {
		p.files = map[string][]byte{}
	}
	p.text, p.files[moduleFile] = after, after
	p.module, err = schema.ParseModule(moduleFile, after)
	return err
}

func (p *proposal) addDatabase(module *schema.Module, provision string) {
	if slices.ContainsFunc(module.Requires, func(r schema.Requirement) bool { return r.Name == provision }) {
		return
	}
	module.Requires = append(module.Requires, schema.Requirement{Name: provision})
	names := slices.DeleteFunc(slices.Clone(databaseVariables[provision]), func(name string) bool {
		return slices.ContainsFunc(module.Resources, func(r schema.Resource) bool { return r.TakesFromMesh(name) })
	})
	if len(names) == 0 {
		names = []string{strings.ToUpper(provision) + "_URL"}
	}
	for i := range module.Resources {
		if r := &module.Resources[i]; r.RunsImage() {
			if r.Env == nil {
				r.Env = map[string]string{}
			}
			for _, name := range names {
				r.Env[name] = schema.Reference{Kind: schema.RefProvision, Name: provision, Field: "url"}.String()
			}
		}
	}
	p.notes = append(p.notes, fmt.Sprintf("the URL of its %s database is in %s", provision, strings.Join(names, " and ")))
}

// webRoute returns the module's first route with a port, and its container. Both are nil if there is none.
func webRoute(module *schema.Module) (*schema.Resource, *schema.Route) {
	for i := range module.Resources {
		for j, route := range module.Resources[i].Routes {
			if route.Port != 0 {
				return &module.Resources[i], &module.Resources[i].Routes[j]
			}
		}
	}
	return nil, nil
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
