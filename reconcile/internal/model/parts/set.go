package parts

import (
	"cmp"
	"iter"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Set has at most one part for each key. Its methods return changed copies. The zero value is empty.
type Set struct {
	Node  string
	parts []*Part // sorted by key
}

// NewSet skips the parts that are nil.
func NewSet(node string, all ...*Part) Set {
	all = slices.DeleteFunc(slices.Clone(all), func(p *Part) bool { return p == nil })
	slices.SortFunc(all, func(a, b *Part) int { return a.compare(b.Key) })
	return Set{Node: node, parts: all}
}

// Parts returns the parts, sorted by key. The caller must not modify the slice.
func (s Set) Parts() []*Part { return s.parts }

// IsZero reports whether the set has no parts.
func (s Set) IsZero() bool { return len(s.parts) == 0 }

func (s Set) search(key Key) (int, bool) {
	return slices.BinarySearchFunc(s.parts, key, func(p *Part, key Key) int { return p.compare(key) })
}

// Part returns nil if the set lacks the key.
func (s Set) Part(key Key) *Part {
	if i, found := s.search(key); found {
		return s.parts[i]
	}
	return nil
}

func (s Set) ofKind(kind Kind) []*Part {
	first, _ := s.search(Key{Kind: kind})
	end := first
	for end < len(s.parts) && s.parts[end].Kind == kind {
		end++
	}
	return s.parts[first:end]
}

func (s Set) module(name string) *Part { return s.Part(Key{Module, name}).orEmpty() }

// Manifest returns the digest of a module's manifest, or "" if the module is not declared.
func (s Set) Manifest(module string) string { return s.module(module).Manifest }

// Has reports whether the module is declared.
func (s Set) Has(module string) bool { return s.Manifest(module) != "" }

// Modules returns the sorted names of the declared modules.
func (s Set) Modules() (names []string) {
	for _, p := range s.ofKind(Module) {
		if p.Manifest != "" {
			names = append(names, p.Name)
		}
	}
	return names
}

// Manifests returns [Set.Manifest] for each declared module.
func (s Set) Manifests() map[string]string {
	modules := s.ofKind(Module)
	manifests := make(map[string]string, len(modules))
	for _, p := range modules {
		if p.Manifest != "" {
			manifests[p.Name] = p.Manifest
		}
	}
	return manifests
}

// Assignment returns the assignment from which a module was composed. The first release recorded none.
func (s Set) Assignment(module string) (a api.Assignment, found bool) {
	recorded := s.module(module).Assignment
	if recorded == nil {
		return a, false
	}
	a = *recorded
	a.Node = s.Node
	return a, true
}

// Assignments returns all assignments, sorted by module. They include those of new modules that are held back.
func (s Set) Assignments() []api.Assignment {
	all := []api.Assignment{}
	for _, p := range s.ofKind(Module) {
		if a, found := s.Assignment(p.Name); found {
			all = append(all, a)
		}
	}
	return all
}

// ResourcesOf returns a module's resources, without the grants that it holds for its consumers. The caller must not modify their
// maps and slices.
func (s Set) ResourcesOf(module string) []schema.Resource { return copyResources(s.module(module)) }

// Resources returns those of all modules, and then the grants. [Set.Declaration] has them in the order in which a host applies them.
func (s Set) Resources() []schema.Resource {
	return copyResources(slices.Concat(s.ofKind(Module), s.ofKind(Grant))...)
}

func copyResources(parts ...*Part) []schema.Resource {
	count := 0
	for _, p := range parts {
		count += len(p.resources)
	}
	all := make([]schema.Resource, 0, count)
	for _, p := range parts {
		for _, r := range p.resources {
			all = append(all, r.Resource)
		}
	}
	return all
}

// Each is like [Set.ResourcesOf], but copies nothing. The caller must not modify the resources.
func (s Set) Each(module string) iter.Seq[*schema.Resource] {
	return func(yield func(*schema.Resource) bool) {
		for _, r := range s.module(module).resources {
			if !yield(&r.Resource) {
				return
			}
		}
	}
}

// AnyResource reports whether one of [Set.Each] matches.
func (s Set) AnyResource(module string, match func(*schema.Resource) bool) bool {
	return slices.ContainsFunc(s.module(module).resources, func(r *resource) bool { return match(&r.Resource) })
}

func (s Set) resource(id string) *resource {
	owner := cmp.Or(s.Part(Key{Grant, id}), s.module(schema.ModuleOf(id)))
	for _, r := range owner.resources {
		if r.ID == id {
			return r
		}
	}
	return nil
}

// Resource returns the resource or grant with the given ID.
func (s Set) Resource(id string) (schema.Resource, bool) {
	if r := s.resource(id); r != nil {
		return r.Resource, true
	}
	return schema.Resource{}, false
}

// Grants returns the sorted IDs of the grants that match.
func (s Set) Grants(match func(schema.GrantID) bool) (ids []string) {
	for _, p := range s.ofKind(Grant) {
		if match(p.grant) {
			ids = append(ids, p.Name)
		}
	}
	return ids
}

// SupersededGrants is [schema.SupersededGrants] for the set.
func (s Set) SupersededGrants() map[string]bool {
	return schema.SupersededGrants(copyResources(s.ofKind(Grant)...))
}
