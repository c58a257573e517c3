package procfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/schema"
)

// Source holds the parts of a commit that decide a module's commands. The files are decoded, and a missing one is empty.
type Source struct {
	Procfile, PackageJSON string
	Languages             map[string]string // by bundle
}

// converter applies one Procfile to one module.
type converter struct {
	Source
	module   *schema.Module
	commands map[string]string
	main     schema.Resource // as in module.json
	mainName string          // of its process
	warnings []string
}

// Apply returns the resources of a module with the field "procfile", with a container or job for each line. It does not change module.
func Apply(module *schema.Module, source Source) (resources []schema.Resource, warnings []string, err error) {
	c := converter{Source: source, module: module, mainName: cmp.Or(format.ProcessName(module.Procfile.Main), Web)}
	if c.commands, err = Parse(source.Procfile); err != nil {
		return nil, nil, err
	}
	resources = slices.Clone(module.Resources)
	find := func(id string) int {
		return slices.IndexFunc(resources, func(r schema.Resource) bool { return r.ID == id })
	}
	main := find(buildrules.MainProcessID)
	switch {
	case main < 0 && len(c.commands) == 0:
		return resources, nil, nil
	case main < 0:
		return nil, nil, errors.New(`"procfile" needs a container with the ID server; rename the main container, or remove the field`)
	}
	c.main = resources[main]
	c.addSkippedMigration()
	if err := c.checkRemovedLines(); err != nil {
		return nil, nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(c.commands)) {
		i := find(buildrules.ProcessID(name))
		switch {
		case c.isSkipped(name):
			continue
		case name == c.mainName:
			i = main
		case i < 0:
			i, resources = len(resources), append(resources, c.newResource(name))
		}
		if err := c.setCommand(&resources[i], name); err != nil {
			return nil, nil, fmt.Errorf("the Procfile's process %s: %w", name, err)
		}
	}
	if c.commands[c.mainName] == "" && (c.mainName != Web || c.defaultProcess() != "") { // the image would start another process
		if c.Languages[c.main.Artifact] != buildrules.Node || c.mainName != Web {
			return nil, nil, fmt.Errorf(`the Procfile has no line for the container server; add the process %s, or name another in "procfile.main"`, c.mainName)
		}
		resources[main].Entrypoint = Escape(Entrypoint(buildrules.Node, c.PackageJSON, module.Procfile.Before, "npm start"))
	}
	for i := range resources {
		if r := &resources[i]; c.isProcess(*r) {
			inheritVariables(r, c.main)
			markProcess(r, c.Languages[r.Artifact])
		}
	}
	return resources, c.warnings, nil
}

// Predict is [Apply] for a caller that cannot inspect the bundles. known is false if a builder must detect one's language.
func Predict(module *schema.Module, procfile, packageJSON string) (resources []schema.Resource, known bool, err error) {
	source := Source{Procfile: procfile, PackageJSON: packageJSON, Languages: map[string]string{}}
	for name, artifact := range module.Artifacts {
		if artifact.Kind != schema.KindBundle {
			continue
		}
		if artifact.Language == "" || artifact.Language == buildrules.Static { // a site with a build script counts as Node
			return nil, false, nil
		}
		source.Languages[name] = artifact.Language
	}
	resources, _, err = Apply(module, source)
	return resources, true, err
}

// isProcess reports whether r runs the main container's artifact, or a line of the Procfile.
func (c *converter) isProcess(r schema.Resource) bool {
	for name := range c.commands {
		if buildrules.ProcessID(name) == r.ID && name != c.mainName && !c.isSkipped(name) {
			return true
		}
	}
	return r.RunsImage() && r.Artifact == c.main.Artifact
}

func (c *converter) isSkipped(name string) bool {
	return slices.ContainsFunc(c.module.Procfile.Skip, func(listed string) bool { return format.ProcessName(listed) == name })
}

// addSkippedMigration makes the release process run the commands that the build script leaves out.
func (c *converter) addSkippedMigration() {
	_, migration := buildrules.CutMigration(parsePackage(c.PackageJSON).Scripts)
	if migration != "" && c.module.Artifacts[c.main.Artifact].SkipMigration {
		c.commands[Release] = strings.TrimSuffix(migration+" && "+c.commands[Release], " && ")
	}
}

// defaultProcess returns the process that the main container's bundle starts by itself, if any.
func (c *converter) defaultProcess() string {
	if !buildrules.NeedsBase(c.Languages[c.main.Artifact]) || len(c.main.Entrypoint)+len(c.module.Artifacts[c.main.Artifact].Entrypoint) > 0 {
		return ""
	}
	return format.ParseProcfile(c.Procfile).Main()
}

// checkRemovedLines refuses a worker or job that has lost its command, and would start another web server.
func (c *converter) checkRemovedLines() error {
	known := map[string]bool{c.main.ID: true}
	for _, name := range slices.AppendSeq(slices.Clone(c.module.Procfile.Skip), maps.Keys(c.commands)) {
		known[buildrules.ProcessID(name)] = true
	}
	for _, r := range c.module.Resources {
		isProcess := r.RunsImage() && (r.Artifact == c.main.Artifact || IsCompiled(c.Languages[r.Artifact]))
		if isProcess && !known[r.ID] && len(r.Entrypoint)+len(r.Command)+len(r.Routes)+len(r.Ports) == 0 {
			return fmt.Errorf(`%s %s has no line in the Procfile; remove it from module.json, or list it in "procfile.skip" to run its image's own command`,
				r.Type, r.ID)
		}
	}
	return nil
}

func (c *converter) newResource(name string) schema.Resource {
	r := NewResource(name, c.Languages[c.main.Artifact], IsOneOff(name), c.main)
	if r.Type == schema.TypeContainer && c.Languages[r.Artifact] == "" { // an image's own check is for its web server
		r.Health = &schema.Health{Disable: true}
	}
	if name == Web {
		c.warnings = append(c.warnings, `the Procfile's process web has no route; add a container with that ID and "routes" to module.json`)
	}
	return r
}

func (c *converter) setCommand(r *schema.Resource, name string) error {
	if !r.RunsImage() {
		return fmt.Errorf("module.json has a %s with the same ID; rename one of them", r.Type)
	}
	own := slices.Concat(r.Entrypoint, r.Command)
	if r.When == Release && len(own) > 0 { // usually the framework's migration
		return fmt.Errorf(`module.json gives that job the command %.80q; move it to the line if it is still needed, and remove it from module.json`,
			strings.Join(own, " "))
	}
	if len(own) > 0 || (name == c.mainName && len(c.module.Artifacts[r.Artifact].Entrypoint) > 0) {
		c.warnings = append(c.warnings,
			fmt.Sprintf(`the Procfile replaces the command that module.json gives %s; remove that, or list %s in "procfile.skip"`, r.ID, name))
	}
	r.Entrypoint, r.Command = nil, nil
	command, before, language := c.commands[name], c.module.Procfile.Before, c.Languages[r.Artifact]
	route := slices.IndexFunc(r.Routes, func(route schema.Route) bool { return route.Port != 0 })
	if route >= 0 && r.Env["PORT"] == "" && (strings.Contains(command, "$PORT") || strings.Contains(command, "${PORT")) {
		setEnv(r, "PORT", strconv.Itoa(r.Routes[route].Port))
	}
	switch {
	case IsCompiled(language):
		return c.setProgram(r, command)
	case name == Release:
		before = ""
	case name == c.mainName && name == c.defaultProcess() && before == "":
		return nil
	}
	r.Entrypoint = Escape(Entrypoint(language, c.PackageJSON, before, command))
	return nil
}

// setProgram runs a command in the bundle that has its program.
func (c *converter) setProgram(r *schema.Resource, command string) error {
	if c.module.Procfile.Before != "" {
		return errors.New(`"procfile.before" needs a shell, which the image of a compiled program lacks; remove it`)
	}
	program, names := ProgramName(command), append([]string{r.Artifact}, slices.Sorted(maps.Keys(c.Languages))...)
	switch i := slices.IndexFunc(names, func(name string) bool { return path.Base(c.module.Artifacts[name].Package) == program }); {
	case i >= 0:
		r.Artifact = names[i]
	case program == ProgramName(c.commands[c.mainName]): // the main program may be installed under any name
		r.Artifact = c.main.Artifact
	default:
		return fmt.Errorf(`no bundle has the program %.80q; add one with that "package" to module.json`, program)
	}
	return SetArguments(r, command, cmp.Or(r.Env["PORT"], c.main.Env["PORT"]))
}
