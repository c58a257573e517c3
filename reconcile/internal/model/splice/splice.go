// Package splice copies single modules and grants between declarations, so that one module can be released while
// the node's other changes stay pending. It does no I/O.
//
// A grant is a resource of the provider, but it changes with its consumer. Copying a provider therefore leaves
// its grants alone.
package splice

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// State is a declaration with the assignments that it was composed from. Its methods never modify shared maps or
// slices. Call [State.Arranged] before sending a state that they returned.
type State struct {
	schema.Declaration
	Assignments []api.Assignment `json:"assignments"`
}

// Empty returns the state of a node that has never received a declaration.
func Empty(node string) State { return State{Declaration: compose.Empty(node)} }

// filter and replace pass pointers to their functions, because a resource is large. For the same reason, filter copies nothing if the
// elements are adjacent, as those of a module usually are.
func filter[T any](all []T, keep func(*T) bool) []T {
	kept := []T{}
	first := 0
	for i := range all {
		switch {
		case !keep(&all[i]):
		case len(kept) == 0:
			first = i
			kept = all[i : i+1 : i+1]
		case first+len(kept) == i:
			kept = all[first : i+1 : i+1]
		default:
			kept = append(kept, all[i])
		}
	}
	return kept
}

// replace returns dst with its matching elements replaced by those of src, at the position of the first.
func replace[T any](dst, src []T, match func(*T) bool) []T {
	added := filter(src, match)
	out := make([]T, 0, len(dst)+len(added))
	for i := range dst {
		if match(&dst[i]) {
			out = append(out, added...)
			added = nil
		} else {
			out = append(out, dst[i])
		}
	}
	return append(out, added...)
}

func withEntry[V any](dst, src map[string]V, key string) map[string]V {
	out := map[string]V{}
	maps.Copy(out, dst)
	delete(out, key)
	if value, ok := src[key]; ok {
		out[key] = value
	}
	return out
}

func ownedBy(module string) func(*schema.Resource) bool {
	return func(r *schema.Resource) bool {
		if schema.ModuleOf(r.ID) != module {
			return false
		}
		_, isGrant := schema.ParseGrantID(r.ID)
		return !isGrant
	}
}

func deviceOwner(text json.RawMessage) string {
	var assigned schema.DeviceAssignment
	_ = json.Unmarshal(text, &assigned) // composition has already decoded it
	return assigned.Module
}

// Has reports whether the module is declared.
func (s State) Has(module string) bool { return s.Modules[module] != "" }

// ResourcesOf returns a module's resources, without the grants that it holds for its consumers. The caller must not modify them.
func (s State) ResourcesOf(module string) []schema.Resource {
	return filter(s.Resources, ownedBy(module))
}

// WithModule returns s with the module as it is in from. If from lacks the module, it is removed.
func (s State) WithModule(from State, module string) State {
	match := ownedBy(module)
	if !from.Has(module) {
		match = func(r *schema.Resource) bool { return schema.ModuleOf(r.ID) == module }
	}
	s.Modules = withEntry(s.Modules, from.Modules, module)
	s.Resources = replace(s.Resources, from.Resources, match)
	return s.withRecords(from, module)
}

// WithoutWorkloads returns s with the module stopped.
func (s State) WithoutWorkloads(module string) State {
	s.Resources = replace(s.Resources, compose.WithoutWorkloads(s.ResourcesOf(module)), ownedBy(module))
	return s
}

// WithUpdates is like [State.WithModule] for several modules that both s and their own states have. It copies s only once.
func (s State) WithUpdates(updates map[string]State) State {
	resources := make([]schema.Resource, 0, len(s.Resources))
	added := map[string]bool{}
	for i := range s.Resources {
		module := schema.ModuleOf(s.Resources[i].ID)
		from, updated := updates[module]
		switch {
		case !updated || !ownedBy(module)(&s.Resources[i]):
			resources = append(resources, s.Resources[i])
		case !added[module]:
			added[module] = true
			resources = append(resources, from.ResourcesOf(module)...)
		}
	}
	s.Modules = maps.Clone(s.Modules)
	for _, module := range slices.Sorted(maps.Keys(updates)) {
		from := updates[module]
		if !added[module] {
			resources = append(resources, from.ResourcesOf(module)...)
		}
		s.Modules[module] = from.Modules[module]
		s = s.withRecords(from, module)
	}
	s.Resources = resources
	return s
}

// WithDataGeneration returns s with the records of the module's data as they are in from.
func (s State) WithDataGeneration(from State, module string) State {
	s.Host.Config = withEntry(s.Host.Config, from.Host.Config, datageneration.ConfigKey(module))
	return s
}

// WithAssignment returns s with the module's assignment as it is in from.
func (s State) WithAssignment(from State, module string) State {
	match := func(a *api.Assignment) bool { return a.Module == module }
	if own := filter(s.Assignments, match); len(own) > 0 && reflect.DeepEqual(own, filter(from.Assignments, match)) {
		return s // a new build leaves the assignment as it is
	}
	s.Assignments = replace(s.Assignments, from.Assignments, match)
	slices.SortFunc(s.Assignments, func(a, b api.Assignment) int { return strings.Compare(a.Module, b.Module) })
	return s
}

// WithRegistry returns s with the registry and broker configuration of from.
func (s State) WithRegistry(from State) State {
	s.Host.Config = withEntry(s.Host.Config, from.Host.Config, schema.ConfigArtifactStore)
	s.Host.Config = withEntry(s.Host.Config, from.Host.Config, schema.ConfigBroker)
	return s
}

// Grants returns the IDs of the grants that match.
func (s State) Grants(match func(schema.GrantID) bool) []string {
	var ids []string
	for i := range s.Resources {
		if grant, ok := schema.ParseGrantID(s.Resources[i].ID); ok && match(grant) {
			ids = append(ids, s.Resources[i].ID)
		}
	}
	return ids
}

// Resource returns the resource with the given ID.
func (s State) Resource(id string) (schema.Resource, bool) {
	for i := range s.Resources {
		if s.Resources[i].ID == id {
			return s.Resources[i], true
		}
	}
	return schema.Resource{}, false
}

// WithGrants returns s with the listed grants as they are in from. It removes those that from lacks, and skips
// those whose provider s lacks.
func (s State) WithGrants(from State, ids []string) State {
	if len(ids) == 0 {
		return s
	}
	s.Resources = replace(s.Resources, from.Resources, func(r *schema.Resource) bool {
		return slices.Contains(ids, r.ID) && s.Has(schema.ModuleOf(r.ID))
	})
	return s
}

// WithConsumer returns s with the module, and the grants that providers hold for it, as they are in from.
func (s State) WithConsumer(from State, module string) State {
	match := func(g schema.GrantID) bool { return g.Consumer == module }
	return s.WithModule(from, module).WithGrants(from, append(s.Grants(match), from.Grants(match)...))
}

// Arranged orders s like the reference states, the first of which takes precedence, and updates its hash. Once
// every change has been copied from a composed state, the two hashes are equal.
func (s State) Arranged(references ...State) (State, error) {
	var modules, devices []string
	for _, state := range append(slices.Clip(references), s) {
		modules = mergeOrder(modules, state.Resources, func(r *schema.Resource) string { return schema.ModuleOf(r.ID) })
		devices = mergeOrder(devices, state.Devices.Assignments, func(text *json.RawMessage) string { return digest(*text) })
	}
	s.Resources = compose.Arrange(s.Resources, modules)
	s.Devices.Assignments = slices.Clone(s.Devices.Assignments)
	slices.SortStableFunc(s.Devices.Assignments, func(a, b json.RawMessage) int {
		return slices.Index(devices, digest(a)) - slices.Index(devices, digest(b))
	})
	var err error
	s.Hash, err = schema.HashDeclaration(s.Declaration)
	return s, err
}

// mergeOrder inserts the missing keys of items into order, each after all that precede it in items.
func mergeOrder[T any](order []string, items []T, key func(*T) string) []string {
	next := 0
	for i := range items {
		item := &items[i]
		at := slices.Index(order, key(item))
		if at < 0 {
			order, at = slices.Insert(order, next, key(item)), next
		}
		next = max(next, at+1)
	}
	return order
}
