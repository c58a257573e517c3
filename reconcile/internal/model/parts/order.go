package parts

import (
	"encoding/json"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// order lists the modules that have resources, and the allocations of devices, as the declaration has them.
type order struct {
	Modules     []string `json:"modules,omitempty"`
	Allocations []string `json:"allocations,omitempty"`
}

func (o order) part() *Part {
	if len(o.Modules)+len(o.Allocations) == 0 {
		return nil
	}
	return newPart(header{Key: Key{Kind: Order}, Order: &o}, nil)
}

// orderLike returns the order of the set's contents. The first of the references takes precedence, and the set's own order comes last.
func (s Set) orderLike(references ...Set) (merged order) {
	var present order
	for _, p := range slices.Concat(s.ofKind(Module), s.ofKind(Grant)) {
		if len(p.resources) > 0 {
			present.Modules = append(present.Modules, schema.ModuleOf(p.resources[0].ID))
		}
		for _, text := range p.Devices {
			present.Allocations = append(present.Allocations, allocationOf(text))
		}
	}
	for _, reference := range append(slices.Clip(references), s) {
		if o := reference.Part(Key{Kind: Order}).orEmpty().Order; o != nil {
			merged.Modules = mergeOrder(merged.Modules, o.Modules)
			merged.Allocations = mergeOrder(merged.Allocations, o.Allocations)
		}
	}
	merged.Modules = restrict(merged.Modules, present.Modules)
	merged.Allocations = restrict(merged.Allocations, present.Allocations)
	return merged
}

func allocationOf(text json.RawMessage) string {
	var assigned schema.DeviceAssignment
	_ = json.Unmarshal(text, &assigned) // Split has already decoded it
	return assigned.AllocationID
}

// mergeOrder inserts the missing items into list, each after all that precede it in items.
func mergeOrder(list, items []string) []string {
	if list == nil || slices.Equal(list, items) {
		return slices.Clone(items)
	}
	next := 0
	for _, item := range items {
		at := slices.Index(list, item)
		if at < 0 {
			list = slices.Insert(list, next, item)
			at = next
		}
		next = max(next, at+1)
	}
	return list
}

// restrict returns each of the present items once: those in list in its order, and then the others.
func restrict(list, present []string) (ordered []string) {
	remaining := make(map[string]bool, len(present))
	for _, item := range present {
		remaining[item] = true
	}
	for _, item := range slices.Concat(list, present) {
		if remaining[item] {
			ordered = append(ordered, item)
			remaining[item] = false
		}
	}
	return ordered
}

// Arranged orders s like wanted, and like the hints where that has no position. Each module that is as wanted also gets its
// dependencies on other modules from there. Once every change has been copied from wanted, both sets join to the same declaration.
func (s Set) Arranged(wanted Set, hints ...Set) Set {
	for _, p := range s.ofKind(Module) {
		composed := wanted.module(p.Name)
		if p.digest != composed.digest && SameModule(s, wanted, p.Name) {
			s = s.put(p.Key, newPart(p.header, composed.resources))
		}
	}
	return s.put(Key{Kind: Order}, s.orderLike(append([]Set{wanted}, hints...)...).part())
}
