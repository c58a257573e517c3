// Package removal plans the removal of a module, and has its steps. Package operations runs them for mesh rm and for a
// deleted tenant, and package environments for an environment that has been removed.
package removal

import (
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Extension returns the extension for the controller to register.
func Extension() extension.Extension {
	return extension.Extension{
		Name:         "removal",
		Requires:     []string{"builds", "capacity", "commands", "releases", "secrets"},
		API:          func(*extension.Context) []extension.Method { return []extension.Method{removeSecretMethod()} },
		CommandKinds: []command.Kind{command.PruneModule, command.RemoveProject},
		Catalog:      extension.Catalog{Actions: []string{api.ModuleRemove.Action, api.SecretRemove.Action}},
	}
}
