package parts

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// put returns s with a part replaced, added or, if it is nil, removed.
func (s Set) put(key Key, p *Part) Set {
	i, found := s.search(key)
	switch {
	case found && p == nil:
		s.parts = slices.Concat(s.parts[:i], s.parts[i+1:])
	case found && s.parts[i].digest != p.digest:
		s.parts = slices.Concat(s.parts[:i], []*Part{p}, s.parts[i+1:])
	case !found && p != nil:
		s.parts = slices.Concat(s.parts[:i], []*Part{p}, s.parts[i:])
	}
	return s
}

// With returns s with the given parts as they are in from. It removes those that from lacks.
func (s Set) With(from Set, keys ...Key) Set {
	for _, key := range keys {
		s = s.put(key, from.Part(key))
	}
	return s
}

// WithModule copies a module with the records of its data. If from lacks the module, the grants that it holds go too.
func (s Set) WithModule(from Set, module string) Set {
	if !from.Has(module) {
		isHeld := func(g schema.GrantID) bool { return g.Provider == module }
		for _, id := range append(s.Grants(isHeld), from.Grants(isHeld)...) {
			s = s.With(from, Key{Grant, id})
		}
	}
	return s.With(from, Key{Module, module}, Key{Data, module})
}

// WithGrants copies the listed grants. It skips those whose provider s lacks.
func (s Set) WithGrants(from Set, ids []string) Set {
	for _, id := range ids {
		if s.Has(schema.ModuleOf(id)) {
			s = s.With(from, Key{Grant, id})
		}
	}
	return s
}

// WithConsumer copies a module, and the grants that providers hold for it.
func (s Set) WithConsumer(from Set, module string) Set {
	isOwn := func(g schema.GrantID) bool { return g.Consumer == module }
	return s.WithModule(from, module).WithGrants(from, append(s.Grants(isOwn), from.Grants(isOwn)...))
}

// WithData copies the records of a module's data.
func (s Set) WithData(from Set, module string) Set { return s.With(from, Key{Data, module}) }

// WithAddresses copies the node's access to the registry and the broker.
func (s Set) WithAddresses(from Set) Set { return s.With(from, Key{Kind: Addresses}) }

// WithSections copies everything that belongs to no module.
func (s Set) WithSections(from Set) Set {
	return s.With(from, Key{Kind: Addresses}, Key{Kind: Sections})
}

// Only returns some modules with the records of their data, and the grants that match.
func (s Set) Only(modules []string, match func(schema.GrantID) bool) Set {
	var selected []*Part
	for _, p := range s.ofKind(Grant) {
		if match(p.grant) {
			selected = append(selected, p)
		}
	}
	for _, module := range slices.Compact(slices.Sorted(slices.Values(modules))) {
		selected = append(selected, s.Part(Key{Data, module}), s.Part(Key{Module, module}))
	}
	return NewSet(s.Node, selected...)
}

// WithAssignment returns s with another assignment of a module, which leaves its resources alone. a is zero to remove it.
func (s Set) WithAssignment(module string, a api.Assignment) Set {
	p := s.module(module)
	h := p.header
	h.Key = Key{Module, module}
	h.Assignment = nil
	if a.Module != "" {
		a.Node = ""
		h.Assignment = &a
	}
	return s.put(h.Key, newPart(h, p.resources))
}

// WithRecords copies what belongs to a module besides its manifest and resources: its assignment, devices and data.
func (s Set) WithRecords(from Set, module string) Set {
	p := s.module(module)
	h := from.module(module).header
	h.Key = Key{Module, module}
	h.Manifest = p.Manifest
	return s.put(h.Key, newPart(h, p.resources)).WithData(from, module)
}

// WithoutWorkloads returns s with the module stopped.
func (s Set) WithoutWorkloads(module string) Set {
	var remaining []*resource
	for _, r := range compose.WithoutWorkloads(s.ResourcesOf(module)) {
		remaining = append(remaining, &resource{Resource: r, text: string(canonical(&r))})
	}
	return s.put(Key{Module, module}, newPart(s.module(module).header, remaining))
}
