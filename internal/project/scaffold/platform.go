package scaffold

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/format"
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

// texts returns the values of a key in some tables.
func texts(value any, key string) (found []string) {
	for _, table := range format.Tables(value) {
		if table[key] != nil {
			found = append(found, fmt.Sprint(table[key]))
		}
	}
	return found
}

func (p *project) readFlyConfig() error {
	const file = "fly.toml"
	var fly map[string]any
	if err := format.ParseTOML(p.readFileStart(file), &fly); err != nil {
		return fmt.Errorf("read %s: %w; correct or remove the file", file, err)
	}
	p.platform.dockerfile, p.platform.volumes = path.Join("/", cmp.Or(texts(fly["build"], "dockerfile")...))[1:], texts(fly["mounts"], "destination")
	if unused := unusedFlyKeys(fly); len(unused) > 0 {
		p.addDecision("not taken from %s: %s; add what you need to module.json", file, strings.Join(unused, ", "))
	}
	for _, env := range format.Tables(fly["env"]) {
		for name, value := range env {
			p.platform.env[name] = strings.ReplaceAll(schema.Escape(fmt.Sprint(value)), fmt.Sprint(fly["app"], ".fly.dev"), routeHost)
		}
	}
	web := "app"
	for _, service := range append(format.Tables(fly["http_service"]), format.Tables(fly["services"])...) {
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
	for _, processes := range format.Tables(fly["processes"]) {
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

// unusedFlyKeys lists the keys that change what is built or served, and that a draft does not read.
func unusedFlyKeys(fly map[string]any) (unused []string) {
	for key := range strings.FieldsSeq(`build.args build.build-target build.image build.buildpacks build.ignorefile mounts.processes files.guest_path
		statics.guest_path experimental.cmd experimental.entrypoint experimental.exec`) {
		if table, name, _ := strings.Cut(key, "."); texts(fly[table], name) != nil {
			unused = append(unused, key)
		}
	}
	if len(format.Tables(fly["http_service"]))+len(format.Tables(fly["services"])) > 1 {
		unused = append(unused, "further services")
	}
	return unused
}

var herokuAddons = variables{"heroku-postgresql": "postgresql", "heroku-redis": "redis", "rediscloud": "redis", "jawsdb": "mysql", "cleardb": "mysql"}

func (p *project) readAppJSON() {
	var app struct {
		Env        map[string]any
		Buildpacks []any
		Addons     []any
		Scripts    struct{ Postdeploy string }
		Formation  map[string]struct{ Quantity *int }
	}
	_ = format.ParseJSON(p.readFileStart("app.json"), &app) // other tools use this name too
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
	if len(app.Buildpacks) > 1 {
		p.addDecision("the buildpacks of app.json are not used; install what they add in a Dockerfile")
	}
	for _, name := range slices.Sorted(maps.Keys(p.processes)) {
		switch each, count := p.processes[name], app.Formation[name].Quantity; {
		case count == nil:
		case *count == 0:
			each.manual = true
			p.processes[name] = each
		case *count > 1:
			p.addDecision("app.json asks for %d of %s, but each node runs one; after the launch, mesh scale adds more", *count, name)
		}
	}
	if command := app.Scripts.Postdeploy; command != "" {
		p.processes["postdeploy"] = process{command: command, file: "app.json", manual: true}
	}
}
