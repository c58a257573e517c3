package compose

import (
	"fmt"

	"github.com/mesh-control/mesh/schema"
)

// ResolveDataPath resolves the references in a path that [LocalData] has returned. given holds the settings that an
// operator has set.
func ResolveDataPath(document schema.Manifest, given map[string]string, node, path string) (string, error) {
	settings, err := resolveSettings(document.Settings, given)
	if err != nil {
		return "", err
	}
	return schema.Expand(path, func(reference schema.Reference) (string, error) {
		if value, ok := settings[reference.Name]; ok && reference.Kind == schema.RefSetting {
			return value, nil
		}
		if reference.Kind == schema.RefNode && reference.Field == "name" {
			return node, nil
		}
		return "", fmt.Errorf("resolve data path %s: only settings and ${node.name} are supported, not %s", path, reference)
	})
}
