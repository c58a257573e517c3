package compose

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// safeDefaults returns the defaults that replace those of a module's module.json. The defaults in module.json must stay permissive,
// because the controller of an earlier release deploys the same file during an upgrade.
func (m Mesh) safeDefaults(a Assignment) map[string]string {
	switch a.Module {
	case "controller", "builder", "ingress":
		return map[string]string{"metrics-auth": "true"}
	case "catalogue":
		return map[string]string{"metrics-auth": "true", "git-auth": "true"}
	case postgresModule:
		if m.LegacyDefaults { // each consumer needs a deploy first
			return nil
		}
		return map[string]string{"tls": "required"}
	case "broker":
		address, management := m.index.nodes[a.Node].Address, "127.0.0.1"
		isRemoteController := func(other Assignment) bool { return other.Module == "controller" && other.Node != a.Node }
		if m.LegacyDefaults && slices.ContainsFunc(m.Assignments, isRemoteController) { // it has never needed the setting
			management = address
		}
		return map[string]string{"address": address, "management-address": management}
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
	defaults := m.safeDefaults(a)
	if defaults == nil || CheckSettings(declared, defaults) != nil {
		return a.Settings
	}
	maps.Copy(defaults, a.Settings)
	return defaults
}
