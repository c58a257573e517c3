package compose

import "maps"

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
	given := a.Settings
	if defaults := safeDefaults(a.Module, m.index.nodes[a.Node].Address); defaults != nil && !m.LegacyDefaults {
		maps.Copy(defaults, given)
		given = defaults
	}
	return resolveSettings(manifest.Document.Settings, given)
}
