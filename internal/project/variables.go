package project

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

var (
	localURL = regexp.MustCompile(`^[\w+]+://([^/]*@)?(localhost|127\.0\.0\.1)(:\d+)?(/|$)`)
	// ownAddress matches the variables that hold an application's own URL.
	ownAddress = regexp.MustCompile(`^((VITE_|(NEXT_|NUXT_)?PUBLIC_)?(APP|SITE)_URL|(NEXTAUTH|BETTER_AUTH|PUBLIC|ROOT)_URL|ORIGIN)$`)
	plainPath  = regexp.MustCompile(`^[\w/-]*$`)
)

const maxListedVariables = 8

// useRouteForLocalAddresses replaces a developer's own address in the variables of a draft.
func (p *proposal) useRouteForLocalAddresses(module *schema.Module, o Options) {
	for _, name := range slices.Sorted(maps.Keys(o.Variables)) {
		if !ownAddress.MatchString(name) || !localURL.MatchString(o.Variables[name]) || !schema.HasRoutes(module.Resources) {
			continue
		}
		if !plainPath.MatchString(localURL.ReplaceAllString(o.Variables[name], "")) { // a query may be secret, and module.json is committed
			continue
		}
		address := localURL.ReplaceAllString(o.Variables[name], "$${route.url}$4")
		setEnvEverywhere(module, name, address)
		if module.BuildVariables != nil && buildrules.IsPublicVariable(name) {
			module.Artifacts[module.Resources[0].Artifact].Args[name] = address
		}
		p.Notes = append(p.Notes, name+" names localhost, so it gets the module's address instead")
	}
}

// setEnvEverywhere sets a variable in each container and job.
func setEnvEverywhere(module *schema.Module, name, value string) {
	for i := range module.Resources {
		if r := &module.Resources[i]; r.RunsImage() {
			if r.Env == nil {
				r.Env = map[string]string{}
			}
			r.Env[name] = value
		}
	}
}

// readImageEnv returns the variables that the project's own Dockerfiles set, by artifact.
func readImageEnv(ctx context.Context, o Options, module *schema.Module) (map[string]map[string]string, error) {
	source, err := o.Rules.Source(ctx, o.Dir, module)
	if err != nil {
		return nil, err
	}
	all := map[string]map[string]string{}
	for name, a := range module.Artifacts {
		if a.Kind != schema.KindImage || a.Target != "" {
			continue
		}
		data, _ := source.Tree().Read(path.Join(source.Path(), cmp.Or(a.Dockerfile, path.Join(a.Context, "Dockerfile")))) // a generated one is not there yet
		dockerfile, _ := format.ParseDockerfile(textfile.Decode(data))
		all[name] = dockerfile.Image().Env
	}
	return all, nil
}

// skipConflictingVariables drops or replaces what only suits the machine that a .env file was written for.
func (p *proposal) skipConflictingVariables(imageEnv map[string]map[string]string) {
	var provided, replaced, overriding, loopback []string
	container, route := inspection.WebRoute(p.Module)
	for _, name := range slices.Sorted(maps.Keys(p.Config)) {
		isLoopback := route != nil && slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, p.Config[name])
		differsFromImage := func(r schema.Resource) bool {
			return cmp.Or(imageEnv[r.Artifact][name], p.Config[name]) != p.Config[name]
		}
		switch {
		case slices.ContainsFunc(p.Module.Resources, func(r schema.Resource) bool { return r.TakesFromMesh(name) }):
			provided = append(provided, name)
		case p.overridesProductionValue(name, imageEnv):
			replaced = append(replaced, name)
		case route != nil && name == "PORT" && container.Env[name] != "":
			p.skipVariables([]string{name}, "module.json sets it for the route")
		case isLoopback && (name == "HOST" || name == "HOSTNAME"):
			p.Config[name] = "0.0.0.0"
			p.Notes = append(p.Notes, name+" is set to 0.0.0.0, because the route cannot reach loopback")
		case slices.ContainsFunc(p.Module.Resources, differsFromImage):
			overriding = append(overriding, name)
		case isLoopback && strings.HasSuffix(name, "HOST"):
			loopback = append(loopback, name)
		}
	}
	if len(provided) == 1 {
		p.skipVariables(provided, "the mesh provides it")
	} else {
		p.skipVariables(provided, "the mesh provides them")
	}
	p.skipVariables(replaced, "module.json or the Dockerfile has a value for production; after the launch, mesh config set overrides that")
	if overriding != nil {
		p.addDecision("the env file overrides the Dockerfile's ENV for %s; for the image's value, remove the variable from the env file", listVariables(overriding))
	}
	if loopback != nil {
		p.Notes = append(p.Notes, "set to loopback, where a container reaches only itself: "+listVariables(loopback))
	}
}

func (p *proposal) skipVariables(names []string, reason string) {
	for _, name := range names {
		delete(p.Config, name)
	}
	if len(names) == 1 {
		p.Notes = append(p.Notes, names[0]+" is not stored, because "+reason)
	} else if len(names) > 1 {
		p.Notes = append(p.Notes, listVariables(names)+" are not stored, because "+reason)
	}
}

func listVariables(names []string) string { return shortlist.Join(names, ", ", maxListedVariables) }

// refuseExampleSecrets fails for the credentials that everyone with the repository knows.
func (p *proposal) refuseExampleSecrets(ctx context.Context, o Options) error {
	if len(p.Config) == 0 {
		return nil
	}
	builder, err := o.Rules.Scaffold(ctx, o.Dir)
	if err != nil {
		return err
	}
	examples := scaffold.ExampleValues(builder)
	var published []string
	for _, name := range slices.Sorted(maps.Keys(p.Config)) {
		if value := p.Config[name]; composefile.IsCredential(name, value) && slices.Contains(examples[name], value) {
			published = append(published, name)
		}
	}
	if published == nil {
		return nil
	}
	remedy := "write your own to the env file"
	if p.Module.Compose == nil { // Compose would replace a deleted variable with an empty value or a committed default
		remedy += ", or delete the line"
	}
	return invalidOption(schema.OptionVariables, "not secret, because the committed example has the same value: %s; %s", listVariables(published), remedy)
}

// overridesProductionValue reports whether a variable of the config would replace one that module.json or the image sets for
// production: a mode, the destination of logs, or the place of data.
func (p *proposal) overridesProductionValue(name string, imageEnv map[string]map[string]string) bool {
	return slices.ContainsFunc(p.Module.Resources, func(r schema.Resource) bool {
		own := cmp.Or(r.Env[name], imageEnv[r.Artifact][name])
		given := p.Config[name]
		isInVolume := func(value string) bool {
			return slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool {
				return strings.Contains(value+"/", m.Target+"/") && !strings.Contains(value, "."+m.Target)
			})
		}
		isServer := strings.Contains(given, "://") && !strings.HasPrefix(given, "sqlite")
		leavesVolume := isInVolume(own) && !isInVolume(given) && !isServer
		isLaravelDefault := (name == "DB_CONNECTION" && r.TakesFromMesh("DB_URL")) || (name == "LOG_CHANNEL" && given == "stack")
		return own != "" && own != given &&
			(productionMode(name, given) != "" || leavesVolume || isLaravelDefault || own == scaffold.DjangoSettingsModule)
	})
}

// flagLocalURLs points out the variables that name localhost. It prints no value.
func (p *proposal) flagLocalURLs() {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(p.Config)), func(name string) bool { return !localURL.MatchString(p.Config[name]) })
	if len(names) > 0 {
		p.addDecision("set to a localhost URL, which will not reach your machine: %s", listVariables(names))
	}
}

// flagUnsetVariables lists the variables that a drafted project expects, and that nothing sets.
func (p *proposal) flagUnsetVariables() {
	unset := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(p.expected))), func(name string) bool {
		return p.Module.Resources[0].Env[name] != ""
	})
	if len(unset) > 0 {
		p.addDecision("named by the project's env example or app.json, but not set: %s", listVariables(unset))
	}
}

// withRailsKey adds the key of a Rails application's credentials to the variables. Git ignores its file, so no build gets it.
func withRailsKey(o Options) map[string]string {
	file := "config/master.key"
	if fileExists(filepath.Join(o.Dir, "config/credentials/production.yml.enc")) {
		file = "config/credentials/production.key"
	}
	root, err := os.OpenRoot(o.Dir) // a link must not lead to another project's key
	if err != nil {
		return o.Variables
	}
	defer root.Close()
	const maxKeyFile = 128
	if info, _ := root.Stat(file); info == nil || !info.Mode().IsRegular() || info.Size() > maxKeyFile {
		return o.Variables
	}
	key, _ := root.ReadFile(file) // the plan reports a missing key
	variables := map[string]string{scaffold.RailsKeyVariable: strings.TrimSpace(textfile.Decode(key))}
	maps.Copy(variables, o.Variables)
	return variables
}

// describeBuildVariables names the variables that a build may publish.
func (p *proposal) describeBuildVariables() {
	public := slices.DeleteFunc(slices.Sorted(maps.Keys(p.Config)), func(name string) bool { return !buildrules.IsPublicVariable(name) })
	if p.Module.BuildVariables != nil && len(public) > 0 {
		p.Notes = append(p.Notes, "the build gets these, and may show them to visitors: "+listVariables(public))
	}
}

func isPublicBuildArg(v composefile.Variable) bool {
	return v.NamesArg && buildrules.IsPublicVariable(v.Name)
}

// comesFromConfig reports whether the config sets a use of a Compose variable.
func comesFromConfig(module *schema.Module, v composefile.Variable) bool {
	return v.Use == composefile.UseRunTime || (module.BuildVariables != nil && isPublicBuildArg(v))
}
