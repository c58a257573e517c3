package modulecheck

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// BuildValues holds what a build argument can refer to.
type BuildValues struct {
	Commit string
	URL    string // of the module's first route
}

func (v BuildValues) byReference() map[string]string {
	host, _, _ := strings.Cut(strings.TrimPrefix(v.URL, "https://"), ":")
	return map[string]string{"${module.commit}": v.Commit, "${route.url}": v.URL, "${route.host}": host}
}

// argReference matches a reference in a build argument, with the "$" that may escape it.
var argReference = regexp.MustCompile(`\$?\$\{([^{}]*)\}`)

// replaceArgReferences replaces each reference in a build argument, and removes the escape from "$${…}". Text such as
// ${HOME}, which means nothing to Mesh, stays as it is: modules have always been able to pass it to a Dockerfile.
func replaceArgReferences(module *schema.Module, value string, replace func(reference string) string) string {
	return argReference.ReplaceAllStringFunc(value, func(match string) string {
		name := argReference.FindStringSubmatch(match)[1]
		kind, _, qualified := strings.Cut(name, ".")
		kinds := []schema.RefKind{schema.RefSetting, schema.RefNode, schema.RefModule, schema.RefProvision, schema.RefSecret, schema.RefRoute}
		_, isSetting := module.Settings[name]
		hasKind := qualified && slices.Contains(kinds, schema.RefKind(kind))
		switch {
		case !isSetting && !hasKind:
			return match
		case strings.HasPrefix(match, "$$"):
			return match[1:]
		}
		return replace(match)
	})
}

// BuildsWithRoute reports whether one of the module's build arguments refers to its address.
func BuildsWithRoute(module *schema.Module) (found bool) {
	for _, artifact := range module.Artifacts {
		for _, value := range artifact.Args {
			replaceArgReferences(module, value, func(reference string) string {
				found = found || reference == "${route.url}" || reference == "${route.host}"
				return reference
			})
		}
	}
	return found
}

// ExpandBuildArgs replaces the references to values in the module's build arguments. No other is known during a build.
func ExpandBuildArgs(module *schema.Module, values BuildValues) {
	for _, artifact := range module.Artifacts {
		for name, value := range artifact.Args {
			artifact.Args[name] = replaceArgReferences(module, value, func(reference string) string {
				return cmp.Or(values.byReference()[reference], reference)
			})
		}
	}
}

func (c *checker) checkBuildArgs(module *schema.Module) {
	for _, artifact := range slices.Sorted(maps.Keys(module.Artifacts)) {
		args := module.Artifacts[artifact].Args
		for _, name := range slices.Sorted(maps.Keys(args)) {
			replaceArgReferences(module, args[name], func(reference string) string {
				remedy := `write the value here, or read it at run time from "env"`
				if strings.HasPrefix(reference, "${secret.") {
					remedy = `use a build secret, listed in the artifact's "secrets"`
				}
				if _, known := (BuildValues{}).byReference()[reference]; !known {
					c.UnknownArgs = c.appendFinding(c.UnknownArgs, location{}.child("artifacts", artifact, "args", name),
						reference+` is not available during a build, which serves all nodes and settings; `+remedy+`; write "$${" for a literal "${"`)
				}
				return reference
			})
		}
	}
}
