package parts

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// Change replaces one part of a node. From or To is nil if the part is added or removed.
type Change struct {
	Key
	From, To *Part
}

// Diff returns the changes that take a to b, sorted by key.
func Diff(a, b Set) (changes []Change) {
	for _, from := range a.parts {
		if to := b.Part(from.Key); to.Digest() != from.digest {
			changes = append(changes, Change{Key: from.Key, From: from, To: to})
		}
	}
	for _, to := range b.parts {
		if a.Part(to.Key) == nil {
			changes = append(changes, Change{Key: to.Key, To: to})
		}
	}
	slices.SortFunc(changes, func(x, y Change) int { return x.compare(y.Key) })
	return changes
}

// Apply returns s after the changes. It returns ok=false if a part is not the one that its change expects. Changes of the order
// are skipped, because [Set.Arranged] derives that.
func (s Set) Apply(changes []Change) (_ Set, ok bool) {
	for _, c := range changes {
		if c.Kind == Order {
			continue
		}
		if s.Part(c.Key).Digest() != c.From.Digest() {
			return s, false
		}
		s = s.put(c.Key, c.To)
	}
	return s, true
}

// Same reports whether two sets agree on the given parts.
func Same(a, b Set, keys ...Key) bool {
	return !slices.ContainsFunc(keys, func(key Key) bool { return a.Part(key).Digest() != b.Part(key).Digest() })
}

// SameAddresses reports whether two sets have the same access to the registry and the broker.
func SameAddresses(a, b Set) bool { return Same(a, b, Key{Kind: Addresses}) }

// SameSections reports whether two sets agree on everything that belongs to no module.
func SameSections(a, b Set) bool { return Same(a, b, Key{Kind: Addresses}, Key{Kind: Sections}) }

// SameResource reports whether two sets agree on a resource or grant, or both lack it.
func SameResource(a, b Set, id string) bool {
	x := a.resource(id)
	y := b.resource(id)
	return x == y || (x != nil && y != nil && x.text == y.text)
}

// SameModule reports whether a module has the same [Set.Content] in two sets.
func SameModule(a, b Set, module string) bool {
	x := a.module(module)
	y := b.module(module)
	return x.Manifest == y.Manifest && slices.EqualFunc(x.resources, y.resources, func(r, other *resource) bool {
		return r.withAfter(other.After).text == other.text
	})
}

// SameRecords reports whether two sets agree on what [Set.WithRecords] copies.
func SameRecords(a, b Set, module string) bool {
	if !Same(a, b, Key{Data, module}) {
		return false
	}
	x := a.module(module)
	y := b.module(module)
	return x == y || bytes.Equal(canonical([]any{x.Assignment, x.Devices}), canonical([]any{y.Assignment, y.Devices}))
}

// Content returns a digest of a module's manifest and resources, including its sealed secrets. It leaves out the resources'
// dependencies, which change with the other modules on the node.
func (s Set) Content(module string) string {
	p := s.module(module)
	resources := make([]*resource, len(p.resources))
	for i, r := range p.resources {
		resources[i] = r.withAfter(nil)
	}
	text := fmt.Appendf(nil, "[%s,", canonical(p.Manifest))
	return schema.Digest(append(appendResources(text, resources), ']'))
}

// Digest identifies the parts of the set.
func (s Set) Digest() string {
	var text []byte
	for _, p := range s.parts {
		text = append(text, p.digest...)
	}
	return schema.Digest(text)
}

// ChangedModules returns the sorted names of the modules that are added, removed or updated.
func ChangedModules(a, b Set) (modules []string) {
	for _, c := range Diff(a, b) {
		isDeclared := c.Kind == Module && (a.Has(c.Name) || b.Has(c.Name))
		if isDeclared && !SameModule(a, b, c.Name) {
			modules = append(modules, c.Name)
		}
	}
	return modules
}

// Changed is like [ChangedModules], but a changed grant counts for its consumer, which may be on another node.
func Changed(a, b Set) []string {
	modules := ChangedModules(a, b)
	for _, p := range slices.Concat(a.ofKind(Grant), b.ofKind(Grant)) {
		if !Same(a, b, p.Key) {
			modules = append(modules, p.grant.Consumer)
		}
	}
	slices.Sort(modules)
	return slices.Compact(modules)
}
