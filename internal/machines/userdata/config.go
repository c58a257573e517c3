package userdata

import (
	"fmt"
	"slices"
	"strings"
)

// ConfigPrefix precedes the names of a module's config in a VM's container, so that a variable such as PATH does not affect QEMU.
const ConfigPrefix = "MESH_GUEST_"

// Config returns the module's config in a container's environment, as sorted NAME=value pairs.
func Config(environment []string) (config []string) {
	for _, variable := range environment {
		if pair, found := strings.CutPrefix(variable, ConfigPrefix); found {
			config = append(config, pair)
		}
	}
	slices.Sort(config)
	return config
}

// EnvFile formats [Config] for both sh and systemd's EnvironmentFile. Neither accepts a dot or dash in a name, so each
// becomes an underscore. A variable that has the resulting name itself sorts later, and so takes precedence.
func EnvFile(environment []string) string {
	rename, escape := strings.NewReplacer(".", "_", "-", "_"), strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`")
	var text strings.Builder
	for _, pair := range Config(environment) {
		name, value, _ := strings.Cut(pair, "=")
		fmt.Fprintf(&text, "%s=\"%s\"\n", rename.Replace(name), escape.Replace(value))
	}
	return text.String()
}
