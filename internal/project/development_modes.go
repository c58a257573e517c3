package project

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// These match the name of a variable, which has a prefix such as "env.web." if it belongs to a Compose project's env_file.
var (
	debugVariable       = regexp.MustCompile(`(?i)(^|[_.])DEBUG$`)
	negatedDebug        = regexp.MustCompile(`(?i)(^|[_.])(NO|DISABLE|HIDE)_(\w+_)?DEBUG$`)
	environmentVariable = regexp.MustCompile(`(?i)(^|[_.])ENV(IRONMENT)?$`)
)

// productionMode returns production's value for a variable that turns on a development mode, or "" for any other.
func productionMode(name, value string) string {
	value = strings.ToLower(value)
	switch {
	case debugVariable.MatchString(name) && !negatedDebug.MatchString(name):
		return map[string]string{"true": "false", "1": "0", "on": "off", "yes": "no"}[value]
	case environmentVariable.MatchString(name) && slices.Contains([]string{"dev", "development", "local"}, value):
		return "production"
	}
	return ""
}

// dropDevelopmentModes removes the variables that turn on debugging, which can show secrets to visitors. One that a Compose project
// requires, or would also default to a development mode, gets production's value instead.
func (p *proposal) dropDevelopmentModes() {
	var dropped []string
	for _, name := range slices.Sorted(maps.Keys(p.Config)) {
		switch production := productionMode(name, p.Config[name]); {
		case production == "":
		case needsProductionMode(p.Module, name):
			p.Config[name] = production
			p.Notes = append(p.Notes, name+" is set to "+production+", because the env file's value is for development")
		default:
			dropped = append(dropped, name)
		}
	}
	p.skipVariables(dropped, "a development mode can show secrets to visitors; after the launch, mesh config set turns one on")
}

// needsProductionMode reports whether a Compose project cannot run in production without a variable of the config.
func needsProductionMode(module *schema.Module, name string) bool {
	for _, r := range module.Resources {
		for _, text := range slices.Concat(slices.Collect(maps.Values(r.Env)), r.Command, r.Entrypoint) {
			references, _ := schema.References(text) // the module has been validated
			for _, reference := range references {
				x := reference.ConfigExpression()
				isRequired := strings.HasSuffix(x.Operator, "?")
				if reference.Kind == schema.RefConfig && x.Name == name && (isRequired || productionMode(name, x.Text) != "") {
					return true
				}
			}
		}
	}
	return false
}
