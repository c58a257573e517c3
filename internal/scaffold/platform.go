package scaffold

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/mesh-control/mesh/schema"
)

// platformSettings holds what a project declares for Fly.io in fly.toml, or for Heroku in app.json.
type platformSettings struct {
	dockerfile, healthPath string
	env, secrets           variables
	volumes, databases     []string
	required               []string // variables without a value
}

// readDeclarations reads the Procfile, fly.toml and app.json.
func (p *project) readDeclarations() error {
	p.platform = platformSettings{env: variables{}, secrets: variables{}}
	if err := p.readProcfile(); err != nil {
		return err
	}
	p.readAppJSON()
	return p.readFlyConfig()
}

// tables returns a TOML table, or each of an array of tables.
func tables(value any) (found []map[string]any) {
	list, _ := value.([]any)
	for _, item := range append(list, value) {
		if table, ok := item.(map[string]any); ok {
			found = append(found, table)
		}
	}
	return found
}

// texts returns the values of a key in some tables.
func texts(value any, key string) (found []string) {
	for _, table := range tables(value) {
		if table[key] != nil {
			found = append(found, fmt.Sprint(table[key]))
		}
	}
	return found
}

func (p *project) readFlyConfig() error {
	const file = "fly.toml"
	var fly map[string]any
	if err := toml.Unmarshal([]byte(p.readFileStart(file)), &fly); err != nil {
		return fmt.Errorf("read %s: %w; correct or remove the file", file, err)
	}
	p.platform.dockerfile, p.platform.volumes = strings.TrimLeft(cmp.Or(texts(fly["build"], "dockerfile")...), "./"), texts(fly["mounts"], "destination")
	for _, env := range tables(fly["env"]) {
		for name, value := range env {
			p.platform.env[name] = strings.ReplaceAll(schema.Escape(fmt.Sprint(value)), fmt.Sprint(fly["app"], ".fly.dev"), routeHost)
		}
	}
	web := "app"
	for _, service := range append(tables(fly["http_service"]), tables(fly["services"])...) {
		if service["ports"] != nil && !strings.Contains(strings.Join(texts(service["ports"], "handlers"), ""), "http") {
			continue
		}
		p.options.Port = cmp.Or(p.options.Port, parsePortOrZero(fmt.Sprint(service["internal_port"])))
		p.platform.healthPath = cmp.Or(append(texts(service["checks"], "path"), texts(service["http_checks"], "path")...)...)
		if names, _ := service["processes"].([]any); len(names) > 0 {
			web = fmt.Sprint(names[0])
		}
		break
	}
	commands := variables{releaseProcess: cmp.Or(texts(fly["deploy"], "release_command")...)}
	for _, processes := range tables(fly["processes"]) {
		for name, command := range processes {
			commands[cmp.Or(variables{web: webProcess}[name], name)] = fmt.Sprint(command)
		}
	}
	for name, command := range commands {
		if command != "" && p.processes[name].command == "" {
			p.processes[name] = process{command: command, file: file, replacesCMD: true}
		}
	}
	return nil
}

var herokuAddons = variables{"heroku-postgresql": "postgresql", "heroku-redis": "redis", "rediscloud": "redis", "jawsdb": "mysql", "cleardb": "mysql"}

func (p *project) readAppJSON() {
	var app struct {
		Env       map[string]any
		Addons    []any
		Scripts   struct{ Postdeploy string }
		Formation map[string]struct{ Quantity *int }
	}
	_ = json.Unmarshal([]byte(p.readFileStart("app.json")), &app) // other tools use this name too
	for _, name := range slices.Sorted(maps.Keys(app.Env)) {
		text, _ := app.Env[name].(string)
		entry, _ := app.Env[name].(map[string]any)
		switch text = cmp.Or(append(texts(entry, "value"), text)...); {
		case entry["generator"] == "secret":
			p.platform.secrets[name] = "hex:64"
		case text != "":
			p.platform.env[name] = schema.Escape(text)
		case entry["required"] != false:
			p.platform.required = append(p.platform.required, name)
		}
	}
	for _, addon := range app.Addons {
		name, _, _ := strings.Cut(cmp.Or(append(texts(addon, "plan"), fmt.Sprint(addon))...), ":")
		if provision := herokuAddons[name]; provision != "" {
			p.platform.databases = append(p.platform.databases, provision)
		} else {
			p.addDecision("app.json asks for the add-on %.60q, which the mesh does not provide; set its variables yourself", name)
		}
	}
	for name, each := range p.processes {
		if count := app.Formation[name].Quantity; count != nil && *count == 0 {
			each.manual = true
			p.processes[name] = each
		}
	}
	if command := app.Scripts.Postdeploy; command != "" {
		p.processes["postdeploy"] = process{command: command, file: "app.json", manual: true}
	}
}
