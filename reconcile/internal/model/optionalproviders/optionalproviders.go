// Package optionalproviders names the providers that ship with Mesh but are built only once a module needs them. Each is chosen
// only if no other module offers its provision.
package optionalproviders

import (
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// Redis is the module that provides redis.
const Redis = "mesh-redis"

// toolVariable repeats databasetool.Variable, because package compose may link nothing from the top-level internal.
const toolVariable = "MESH_DATABASE_TOOL"

var provisions = map[string]string{Redis: "redis", "mesh-mysql": "mysql"}

// Is reports whether a module with the given resources is an optional provider. A user's module may have had the name first.
func Is(module string, resources []schema.Resource) bool {
	return Provision(module) != "" && slices.ContainsFunc(resources, func(r schema.Resource) bool { return r.Env[toolVariable] == "/"+module })
}

// Provision returns the provision of the optional provider with a name, or "".
func Provision(module string) string { return provisions[module] }

// For returns the optional provider of a provision, or "".
func For(provision string) string {
	for module, provided := range provisions {
		if provided == provision {
			return module
		}
	}
	return ""
}
