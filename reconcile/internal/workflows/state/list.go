package state

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// operation makes one change, in the transaction of c.
type operation func(ctx context.Context, c *extension.MethodContext) error

// list describes how to compare and apply one list of a mesh.json.
type list[E any] struct {
	kind     string
	name     func(E) string                                                       // identifies an entry
	identity []string                                                             // the JSON fields that name covers
	put      func(ctx context.Context, c *extension.MethodContext, entry E) error // creates or replaces
	remove   func(ctx context.Context, c *extension.MethodContext, entry E) error
	module   func(E) string // nil if the entries belong to no module
	removal  string         // the consequence of a removal, for the plan
}

// diff records the operations that turn current into wanted. A nil wanted list changes nothing.
func (l list[E]) diff(d *changeSet, current, wanted []E) {
	if wanted == nil {
		return
	}
	unlisted := map[string]E{}
	for _, entry := range current {
		unlisted[l.name(entry)] = entry
	}
	d.owner.addList(l.kind)
	for _, entry := range wanted {
		d.owner.markStated(l.kind, l.name(entry))
		previous, known := unlisted[l.name(entry)]
		delete(unlisted, l.name(entry))
		action, before := api.StateAdd, map[string]string{}
		if known {
			action, before = api.StateUpdate, flatten(previous, l.identity...)
		}
		if detail := describeFieldChanges(before, flatten(entry, l.identity...)); detail != "" || !known {
			d.addModuleChange(moduleOf(l.module, entry), action, l.kind, l.name(entry), detail)
			d.puts = append(d.puts, func(ctx context.Context, c *extension.MethodContext) error {
				return nameError(l.kind, l.name(entry), l.put(ctx, c, entry))
			})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		if !d.mayRemove(moduleOf(l.module, unlisted[name]), l.kind, name) {
			continue
		}
		d.addModuleChange(moduleOf(l.module, unlisted[name]), api.StateRemove, l.kind, name, l.removal)
		d.removals = append(d.removals, func(ctx context.Context, c *extension.MethodContext) error {
			return nameError(l.kind, name, l.remove(ctx, c, unlisted[name]))
		})
	}
}

func moduleOf[E any](module func(E) string, entry E) string {
	if module == nil {
		return ""
	}
	return module(entry)
}

// nameError tells the operator which entry was refused.
func nameError(kind, name string, err error) error {
	var refusal *api.Error
	if !errors.As(err, &refusal) {
		return err
	}
	named := *refusal
	named.Message = kind + " " + name + ": " + refusal.Message
	return &named
}

// flatten returns an entry's fields as strings, keyed by JSON path, without the given top-level fields.
func flatten(entry any, omit ...string) map[string]string {
	text, _ := json.Marshal(entry) // cannot fail for the types of a mesh.json
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var fields map[string]any
	_ = decoder.Decode(&fields)
	out := map[string]string{}
	for name, value := range fields {
		if !slices.Contains(omit, name) {
			flattenInto(out, name, value)
		}
	}
	return out
}

func flattenInto(out map[string]string, at string, value any) {
	if object, ok := value.(map[string]any); ok && len(object) > 0 {
		for name, member := range object {
			flattenInto(out, at+"."+name, member)
		}
	} else if text, ok := value.(string); ok {
		out[at] = text
	} else {
		encoded, _ := json.Marshal(value)
		out[at] = string(encoded)
	}
}

func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

// reject returns the entries that do not match, or nil if there are none.
func reject[E any](entries []E, matches func(E) bool) (rest []E) {
	for _, entry := range entries {
		if !matches(entry) {
			rest = append(rest, entry)
		}
	}
	return rest
}

func without[E comparable](entries, excluded []E) []E {
	return reject(entries, func(entry E) bool { return slices.Contains(excluded, entry) })
}
