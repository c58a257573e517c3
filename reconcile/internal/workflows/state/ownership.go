package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// statedBy returns the record after the file with the given origin has stated the entry. A file without an origin shares no entry.
func (e appliedEntry) statedBy(origin string) appliedEntry {
	if origin != "" {
		e.Origins = sortedSet(append(slices.Clone(e.Origins), origin))
	}
	return e
}

// droppedBy returns the record after a file has dropped the entry. The last file stays its owner, so that it can prune it later.
func (e appliedEntry) droppedBy(origin string) appliedEntry {
	if others := without(e.Origins, []string{origin}); len(others) > 0 {
		e.Origins = others
	}
	return e
}

// whyKept returns why the file with the given origin must not remove an entry, or "".
func (a appliedState) whyKept(origin, kind, name string) string {
	record, stated := a.Entries[kind][name]
	others := without(record.Origins, []string{origin})
	switch {
	case !stated:
		return "no applied file has stated it"
	case len(others) > 0:
		return "it is stated in " + strings.Join(others, ", ")
	case origin != "" && len(record.Origins) == 0:
		return "this file has never stated it"
	}
	return ""
}

// ownership decides which entries a file may remove from the lists that [computeChanges] compares, and records what it states.
type ownership struct {
	applied appliedState
	origin  string          // see [api.StateIn.Origin]
	runs    map[string]bool // the modules that the file assigns or places
	lists   map[string]map[string]entryStatus
}

// entryStatus is the relation of an entry to the file.
type entryStatus int

const (
	entryStated entryStatus = iota + 1
	entryKept
	entryRemovable
)

// runKinds are the entries that specify where and whether a module runs. A file that assigns or places a module states all of these.
var runKinds = []string{"assignment", "placement", "module", "suspension"}

func newOwnership(applied appliedState, origin string, file schema.Mesh) ownership {
	o := ownership{applied: applied, origin: origin, runs: map[string]bool{}, lists: map[string]map[string]entryStatus{}}
	for _, a := range file.Assignments {
		o.runs[a.Module] = true
	}
	for _, p := range file.Placements {
		o.runs[p.Module] = true
	}
	return o
}

// addList must be called for each list that the file has, before its entries are marked.
func (o ownership) addList(kind string) { o.lists[kind] = map[string]entryStatus{} }

func (o ownership) markStated(kind, name string) { o.lists[kind][name] = entryStated }

// markUnlisted returns why an existing entry that the file lacks must stay, or "".
func (o ownership) markUnlisted(kind, name, module string) (reason string) {
	reason = o.applied.whyKept(o.origin, kind, name)
	if o.runs[module] && slices.Contains(runKinds, kind) && len(o.applied.Entries[kind][name].Origins) == 0 {
		reason = ""
	}
	o.lists[kind][name] = entryKept
	if reason == "" {
		o.lists[kind][name] = entryRemovable
	}
	return reason
}

// record updates the applied state after an apply. partial means that some entries were not compared, although they may exist.
func (o ownership) record(pruned, partial bool) {
	for kind, list := range o.lists {
		previous := o.applied.Entries[kind]
		records := map[string]appliedEntry{}
		if partial {
			maps.Copy(records, previous)
		}
		for name, status := range list {
			record, recorded := previous[name]
			switch {
			case status == entryStated:
				records[name] = record.statedBy(o.origin)
			case status == entryRemovable && pruned:
				delete(records, name)
			case recorded:
				records[name] = record.droppedBy(o.origin)
			}
		}
		o.applied.Entries[kind] = records
	}
}

// mayRemove reports whether an existing entry that the file lacks is its to remove. Otherwise the plan lists the entry as kept.
func (d *changeSet) mayRemove(module, kind, name string) bool {
	reason := d.owner.markUnlisted(kind, name, module)
	if reason != "" {
		d.kept = append(d.kept, api.StateChange{Action: api.StateRemove, Kind: kind, Name: name, Detail: reason, Module: module})
	}
	return reason == ""
}
