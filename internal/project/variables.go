package project

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/internal/composefile"
	"github.com/mesh-control/mesh/internal/scaffold"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/schema"
)

var (
	developmentSetting = regexp.MustCompile(`(?i)^(\w+_)?(DEBUG=(true|1|on|yes)|ENV(IRONMENT)?=(dev|development|local))$`)
	localURL           = regexp.MustCompile(`^[\w+]+://([^/]*@)?(localhost|127\.0\.0\.1)(:\d+)?(/|$)`)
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
		p.addDecision("%s names localhost, so it gets the module's address instead", name)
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

// overridesProductionValue reports whether a variable of the config would replace one that module.json sets for production: a mode, the
// destination of logs, or the place of data.
func (p *proposal) overridesProductionValue(name string) bool {
	return slices.ContainsFunc(p.Module.Resources, func(r schema.Resource) bool {
		own, given := r.Env[name], p.Config[name]
		isInVolume := func(value string) bool {
			return slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return strings.Contains(value, m.Target+"/") })
		}
		isServer := strings.Contains(given, "://") && !strings.HasPrefix(given, "sqlite")
		leavesVolume := isInVolume(own) && !isInVolume(given) && !isServer
		isLaravelDefault := (name == "DB_CONNECTION" && r.TakesFromMesh("DB_URL")) || (name == "LOG_CHANNEL" && given == "stack")
		return own != "" && own != given &&
			(developmentSetting.MatchString(name+"="+given) || leavesVolume || isLaravelDefault || own == scaffold.DjangoSettingsModule)
	})
}

// flagDevelopmentValues points out the variables that look like a developer's. It prints no value.
func (p *proposal) flagDevelopmentValues() {
	var modes, addresses []string
	for _, name := range slices.Sorted(maps.Keys(p.Config)) {
		if developmentSetting.MatchString(name + "=" + p.Config[name]) {
			modes = append(modes, name)
		} else if localURL.MatchString(p.Config[name]) {
			addresses = append(addresses, name)
		}
	}
	if modes != nil {
		p.addDecision("set for development, which can show secrets to visitors: %s; give production's values instead", strings.Join(modes, ", "))
	}
	if addresses != nil {
		p.addDecision("set to a localhost URL, which will not reach your machine: %s", shortlist.Join(addresses, ", ", maxListedVariables))
	}
}

// flagUnsetVariables lists the variables that a drafted project expects, and that nothing sets.
func (p *proposal) flagUnsetVariables() {
	unset := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(p.expected))), func(name string) bool {
		return p.Module.Resources[0].Env[name] != ""
	})
	if len(unset) > 0 {
		p.addDecision("named by the project's env example or app.json, but not set: %s", shortlist.Join(unset, ", ", maxListedVariables))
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
	const maxKeyFile = 64
	if info, _ := root.Stat(file); info == nil || !info.Mode().IsRegular() || info.Size() > maxKeyFile {
		return o.Variables
	}
	key, _ := root.ReadFile(file) // the plan reports a missing key
	variables := map[string]string{scaffold.RailsKeyVariable: strings.TrimSpace(string(key))}
	maps.Copy(variables, o.Variables)
	return variables
}

// describeBuildVariables names the variables that a build may publish.
func (p *proposal) describeBuildVariables() {
	public := slices.DeleteFunc(slices.Sorted(maps.Keys(p.Config)), func(name string) bool { return !buildrules.IsPublicVariable(name) })
	if p.Module.BuildVariables != nil && len(public) > 0 {
		p.Notes = append(p.Notes, "the build gets these, and may show them to visitors: "+strings.Join(public, ", "))
	}
}

func isPublicBuildArg(v composefile.Variable) bool {
	return v.NamesArg && buildrules.IsPublicVariable(v.Name)
}

// comesFromConfig reports whether the config sets a use of a Compose variable.
func comesFromConfig(module *schema.Module, v composefile.Variable) bool {
	return v.Use == composefile.UseRunTime || (module.BuildVariables != nil && isPublicBuildArg(v))
}
