package splice

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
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
func (v Version) Digest() string { return digest(v) }

// Key is equal for two versions exactly if their digests are. It is much cheaper, but must not be stored.
func (v Version) Key() string {
	return fmt.Sprintf("%s %q %q %v", v.Manifest, v.Settings, v.Bindings, v.Config)
}

// Version returns the module's version. Its manifest is empty if the module is not declared.
func (s State) Version(module string) Version {
	version := Version{Manifest: s.Modules[module]}
	for _, a := range s.Assignments {
		if a.Module == module {
			version.Settings, version.Bindings, version.Config = a.Settings, a.Bindings, a.Config
		}
	}
	return version
}

// Content returns a digest of the module's manifest and resources, including its sealed secrets.
func (s State) Content(module string) string {
	resources := slices.Clone(s.ResourcesOf(module))
	for i := range resources {
		resources[i].After = nil // depends on which other modules are declared
	}
	return digest([]any{s.Modules[module], resources})
}

// SameModule reports whether the module has the same [State.Content] in two states. It is much faster than comparing that.
func SameModule(a, b State, module string) bool {
	return a.Modules[module] == b.Modules[module] &&
		(reflect.DeepEqual(a.ResourcesOf(module), b.ResourcesOf(module)) || a.Content(module) == b.Content(module))
}

// SameResource reports whether two states agree on a resource, or both lack it.
func SameResource(a, b State, id string) bool {
	x, _ := a.Resource(id)
	y, _ := b.Resource(id)
	return x.Image == y.Image && same(x, y) // the first test usually saves encoding both
}

// SameAddresses reports whether two states have the same configuration of the registry and the broker.
func SameAddresses(a, b State) bool { return same(State{}.WithRegistry(a), State{}.WithRegistry(b)) }

func same[T any](a, b T) bool { return reflect.DeepEqual(a, b) || digest(a) == digest(b) }

// SameDataGeneration reports whether two states have the same records of a module's data.
func SameDataGeneration(a, b State, module string) bool {
	key := datageneration.ConfigKey(module)
	return digest(a.Host.Config[key]) == digest(b.Host.Config[key])
}

// Changed returns the sorted names of the modules that differ between two states. A changed grant counts for its
// consumer, which may be on another node.
func Changed(a, b State) []string {
	changed := map[string]bool{}
	for _, module := range ChangedModules(a, b) {
		changed[module] = true
	}
	for _, state := range []State{a, b} {
		for _, resource := range state.Resources {
			if grant, ok := schema.ParseGrantID(resource.ID); ok && !changed[grant.Consumer] && !SameResource(a, b, resource.ID) {
				changed[grant.Consumer] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(changed))
}

// ChangedModules is like [Changed], but ignores grants.
func ChangedModules(a, b State) []string {
	modules := map[string]string{}
	maps.Copy(modules, a.Modules)
	maps.Copy(modules, b.Modules)
	return filter(slices.Sorted(maps.Keys(modules)), func(module *string) bool { return !SameModule(a, b, *module) })
}

func digest(value any) string {
	text, _ := schema.Canonical(value) // cannot fail for parts of a declaration that has been hashed
	return schema.Digest(text)
}
