package parts

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Version is what an operator chooses for a replica. It leaves out secrets, so it can be deployed to another node.
type Version struct {
	Manifest string             `json:"manifest"`
	Settings map[string]string  `json:"settings,omitempty"`
	Bindings map[string]string  `json:"bindings,omitempty"`
	Config   api.ConfigRevision `json:"config,omitzero"`
}

// Digest identifies the version.
func (v Version) Digest() string { return schema.Digest(canonical(v)) }

// Key is equal for two versions exactly if their digests are. It is much cheaper, but must not be stored.
func (v Version) Key() string {
	return fmt.Sprintf("%s %q %q %v", v.Manifest, v.Settings, v.Bindings, v.Config)
}

// Version returns the module's version. Its manifest is empty if the module is not declared.
func (s Set) Version(module string) Version {
	a, _ := s.Assignment(module)
	return Version{Manifest: s.Manifest(module), Settings: maps.Clone(a.Settings), Bindings: maps.Clone(a.Bindings), Config: a.Config}
}

// Versions holds a module's version on each node.
type Versions map[string]Version

// Pick returns the version on the first of the preferred nodes that has one, or else the most common version.
func (v Versions) Pick(preferred ...string) Version {
	for _, node := range preferred {
		if version, ok := v[node]; ok {
			return version
		}
	}
	var best Version
	var most int
	counts := map[string]int{}
	for _, node := range slices.Sorted(maps.Keys(v)) {
		key := v[node].Key()
		counts[key]++
		if counts[key] > most {
			best = v[node]
			most = counts[key]
		}
	}
	return best
}

// Contains reports whether any node has the version.
func (v Versions) Contains(version Version) bool {
	for _, other := range v {
		if other.Manifest == version.Manifest && other.Key() == version.Key() {
			return true
		}
	}
	return false
}
