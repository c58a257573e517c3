package compose

import (
	"maps"

	"github.com/mesh-control/mesh/schema"
)

// safeDefaults returns the defaults that replace those of a module's module.json in a new installation. The defaults in
// module.json must stay permissive, because an upgrade builds the same file into a mesh that is already running.
func safeDefaults(module, nodeAddress string) map[string]string {
	switch module {
	case "controller", "builder", "ingress":
		return map[string]string{"metrics-auth": "true"}
	case "catalogue":
		return map[string]string{"metrics-auth": "true", "git-auth": "true"}
	case postgresModule:
		return map[string]string{"tls": "required"}
	case "broker":
		return map[string]string{"address": nodeAddress, "management-address": "127.0.0.1"}
	}
	return nil
}

// Settings returns the values of the settings that an assignment's manifest declares, including defaults.
func (m Mesh) Settings(a Assignment) (map[string]string, error) {
	m = m.Indexed()
	manifest, _ := m.Manifest(a)
	return resolveSettings(manifest.Document.Settings, m.withSafeDefaults(a, manifest.Document.Settings))
}

// withSafeDefaults returns the assignment's settings, and the safe defaults of the others. A module that does not accept
// all of those defaults only shares its name with one of Mesh's, and gets none.
func (m Mesh) withSafeDefaults(a Assignment, declared map[string]schema.Setting) map[string]string {
	defaults := safeDefaults(a.Module, m.index.nodes[a.Node].Address)
	if defaults == nil || m.LegacyDefaults || CheckSettings(declared, defaults) != nil {
		return a.Settings
	}
	maps.Copy(defaults, a.Settings)
	return defaults
}
