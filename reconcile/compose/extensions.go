package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// extensionsSetting is the setting by which a provider shows that it installs extensions. An older one would ignore the request.
const extensionsSetting = "extensions"

// requestExtensions adds a requirement's extensions to its binding. It returns a reason to hold the module back if the provider
// cannot install any.
func (m Mesh) requestExtensions(module string, requirement schema.Requirement, b *Binding) []api.Blocked {
	if len(requirement.ExtensionNames()) == 0 {
		return nil
	}
	if _, installs := m.On(b.Module, b.Node).Document.Settings[extensionsSetting]; installs {
		b.Extensions = strings.Join(slices.Compact(slices.Sorted(slices.Values(requirement.ExtensionNames()))), ",")
		return nil
	}
	remedy := `remove "extensions" from module.json, and install them by hand`
	if b.Module == postgresModule {
		remedy = "upgrade it with mesh deploy postgres; or " + remedy
	}
	return []api.Blocked{{Module: module, Reason: Unresolved, Message: fmt.Sprintf("%s does not install extensions", b.providerName()), Remedy: remedy}}
}
