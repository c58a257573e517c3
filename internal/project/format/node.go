package format

import (
	"encoding/json"
	"maps"
	"slices"
)

// PackageJSON is a package.json.
type PackageJSON struct {
	Name, Main, PackageManager                          string
	Version, Engines                                    any // old packages have other types here than npm documents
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
