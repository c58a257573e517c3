package project

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/scaffold"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/schema"
)

var (
	developmentSetting = regexp.MustCompile(`(?i)^(\w+_)?(DEBUG=(true|1|on|yes)|ENV(IRONMENT)?=(dev|development|local))$`)
	localURL           = regexp.MustCompile(`^[\w+]+://([^/]*@)?(localhost|127\.0\.0\.1)(:\d+)?(/|$)`)
	// ownAddress matches the variables that hold an application's own URL.
	ownAddress = regexp.MustCompile(`^((\w+_)?(APP|SITE)_URL|(NEXTAUTH|BETTER_AUTH|BASE|PUBLIC|ROOT)_URL|ORIGIN)$`)
)

const maxListedVariables = 8

// useRouteForLocalAddresses replaces a developer's own address in the variables of a draft.
func (p *proposal) useRouteForLocalAddresses(module *schema.Module, o Options) {
	for _, name := range slices.Sorted(maps.Keys(o.Variables)) {
		if !ownAddress.MatchString(name) || !localURL.MatchString(o.Variables[name]) || !schema.HasRoutes(module.Resources) {
			continue
		}
		address := localURL.ReplaceAllString(o.Variables[name], "$${route.url}$4")
		setEnvEverywhere(module, name, address)
		for _, artifact := range module.Artifacts {
			if artifact.Args[name] != "" {
				artifact.Args[name] = address
			}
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

// undoesModule reports whether a variable of the config would replace one that module.json sets for production: a mode, the
// destination of logs, or the place of data.
func (p *proposal) undoesModule(name string) bool {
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
	values := map[string]string{}
	for _, artifact := range p.Module.Artifacts {
		maps.Copy(values, artifact.Args)
	}
	maps.Copy(values, p.Config)
	var modes, addresses []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if developmentSetting.MatchString(name + "=" + values[name]) {
			modes = append(modes, name)
		} else if localURL.MatchString(values[name]) {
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
