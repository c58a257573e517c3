package inspection

import (
	"regexp"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/mesh-control/mesh/schema"
)

var (
	notInModuleName = regexp.MustCompile(`[^a-z0-9]+`)
	accents         = regexp.MustCompile(`\p{Mn}`)
	// plainLetters spells the Latin letters that Unicode does not split into a letter and an accent.
	plainLetters = strings.NewReplacer("ß", "ss", "æ", "ae", "œ", "oe", "ø", "o", "ł", "l", "đ", "d", "ð", "d", "þ", "th", "ħ", "h", "ı", "i")
)

// ModuleName turns the name of a directory, repository or image into that of a module.
func ModuleName(name string) string {
	const maxLength = 40 // leaves room in a host name for a container or a preview
	name = plainLetters.Replace(strings.ToLower(accents.ReplaceAllString(norm.NFKD.String(name), "")))
	name = strings.Trim(notInModuleName.ReplaceAllString(name, "-"), "-")
	if name < "a" {
		name = "app-" + name
	}
	return strings.TrimRight(name[:min(len(name), maxLength)], "-")
}

// WebRoute returns the module's first route with a port, and its container. Both are nil if there is none.
func WebRoute(module *schema.Module) (*schema.Resource, *schema.Route) {
	for i := range module.Resources {
		for j, route := range module.Resources[i].Routes {
			if route.Port != 0 {
				return &module.Resources[i], &module.Resources[i].Routes[j]
			}
		}
	}
	return nil, nil
}

// Manifest returns the parts of a module's future manifest that decide which grants it needs. A Compose module must be expanded.
func Manifest(m *schema.Module) schema.Manifest {
	manifest := schema.Manifest{Module: m.Name, Resources: m.Resources, Provides: m.Provides, Claims: m.Claims, Secrets: m.Secrets, OwnSecrets: m.OwnSecrets}
	if m.Compose != nil {
		manifest.Compose = &schema.BuiltCompose{}
	}
	return manifest
}
