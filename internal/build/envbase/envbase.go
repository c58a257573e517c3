// Package envbase decides which module's image is the base of a build in an environment: that environment's build of the base, if
// there is one. The builder applies the rule, and the controller predicts it.
package envbase

import (
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Build describes the module that an environment builds.
type Build struct {
	Module      string // with the environment's suffix
	Repository  string
	Environment string
	// SourceOf returns the source of a module's newest manifest, or the zero value if it has none.
	SourceOf func(module string) (schema.Source, error)
}

// newestImage matches a reference to the newest image of a module, whose name is its submatch.
var newestImage = regexp.MustCompile(`^` + regexp.QuoteMeta(schema.RegistryName) + `/modules/([^/:@]+)/[^:@]+(?::newest)?$`)

// InEnvironment replaces a reference to another module's newest image with one to the environment's build of that module.
func (b Build) InEnvironment(reference string) (string, error) {
	match := newestImage.FindStringSubmatch(reference)
	if match == nil || b.Environment == "" {
		return reference, nil
	}
	name, _ := schema.NameInEnvironment(match[1], b.Environment) // no module has an invalid name
	if name == "" || name == b.Module {
		return reference, nil
	}
	return b.chooseIfOwn(name, reference, rename(reference, match[1], name))
}

// InProduction is the inverse of [Build.InEnvironment].
func (b Build) InProduction(reference string) (string, error) {
	match := newestImage.FindStringSubmatch(reference)
	if match == nil {
		return reference, nil
	}
	name, found := strings.CutSuffix(match[1], "-"+b.Environment)
	if !found {
		return reference, nil
	}
	return b.chooseIfOwn(match[1], reference, rename(reference, match[1], name))
}

// chooseIfOwn returns replacement if the environment has built the module, and otherwise reference.
func (b Build) chooseIfOwn(module, reference, replacement string) (string, error) {
	source, err := b.SourceOf(module)
	if err != nil {
		return "", err
	}
	if source.Repository != b.Repository || source.Environment != b.Environment {
		return reference, nil
	}
	return replacement, nil
}

// rename keeps the reference's tag, which an upstream artifact needs.
func rename(reference, from, to string) string {
	return strings.Replace(reference, "/modules/"+from+"/", "/modules/"+to+"/", 1)
}
