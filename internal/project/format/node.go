package format

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// PackageJSON is a package.json.
type PackageJSON struct {
	Name, Main, PackageManager                          string
	Version, DevEngines                                 any // old packages have other types here than npm documents
	Bin, Workspaces                                     json.RawMessage
	Scripts                                             map[string]string
	Dependencies, DevDependencies, OptionalDependencies map[string]string
}

// AllDependencies merges dependencies, devDependencies and optionalDependencies.
func (p PackageJSON) AllDependencies() map[string]string {
	all := map[string]string{}
	maps.Copy(all, p.DevDependencies)
	maps.Copy(all, p.OptionalDependencies)
	maps.Copy(all, p.Dependencies)
	return all
}

// Uses reports whether any of the packages is among dependencies or devDependencies.
func (p PackageJSON) Uses(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return p.Dependencies[name]+p.DevDependencies[name] != "" })
}

// Manager returns the package manager that packageManager or devEngines names, and its version or range. Both may be empty.
func (p PackageJSON) Manager() (name, version string) {
	if p.PackageManager != "" {
		name, version, _ = strings.Cut(p.PackageManager, "@")
	} else if managers := Tables(Lookup(p.DevEngines, "packageManager")); len(managers) > 0 {
		name, _ = managers[0]["name"].(string)
		version, _ = managers[0]["version"].(string)
	}
	version, _, _ = strings.Cut(version, "+") // Corepack's hash
	return name, version
}
