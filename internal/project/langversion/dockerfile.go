package langversion

import (
	"regexp"
	"strings"
)

// Arg returns the build argument in which a Dockerfile gets the version that its project declares.
func Arg(language string) string { return "MESH_" + strings.ToUpper(language) + "_VERSION" }

var versionArg = regexp.MustCompile(`(?m)^ARG MESH_(NODE|PYTHON|RUBY|PHP|BUN|HUGO)_VERSION=([\d.]+)\s*$`)

// ArgDefaults returns the default of each [Arg] in a Dockerfile, by language.
func ArgDefaults(dockerfile string) map[string]string {
	defaults := map[string]string{}
	for _, m := range versionArg.FindAllStringSubmatch(dockerfile, -1) {
		defaults[strings.ToLower(m[1])] = m[2]
	}
	return defaults
}
