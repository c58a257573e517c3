package state

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// managedChanges is the part of a [changeSet] that concerns the managed lists.
type managedChanges struct {
	puts, removals, records []writeStep
	waiting                 []api.StateChange
	needed                  map[string]string // the digest of each ciphertext that the puts need, by reference
	neededLater             []string          // the references of the waiting entries
}

// listDiff compares one managed list with the mesh.
type listDiff[E any] struct {
	managedList[E]
	view     *view
	files    sopsfile.Set
	origin   string
	changes  *changeSet
	stated   map[string]appliedEntry // the entries that will match the file
	listed   map[string]bool         // the entries that the file has, also the waiting ones
	retained map[string]bool         // the entries whose record stays even if they do not exist; see [managedList.held]
}

// diff records the operations that make the list match the document. An absent list changes nothing.
func (l managedList[E]) diff(ctx context.Context, v *view, wanted *document, changes *changeSet) error {
	entries := *l.field(wanted)
	if entries == nil {
		return nil
	}
	unlisted, err := l.readByName(ctx, v)
	if err != nil {
		return err
	}
	isHeld := func(entry E) bool { return wanted.part.holds(l.kind, moduleOf(l.module, entry)) }
	listed := map[string]bool{}
	for _, entry := range entries {
		listed[l.name(entry)] = true
	}
	entries = reject(entries, isHeld)
	maps.DeleteFunc(unlisted, func(_ string, stored storedEntry[E]) bool { return isHeld(stored.Entry) })
	d := listDiff[E]{
		managedList: l, view: v, files: wanted.files, origin: wanted.origin, changes: changes,
		stated: map[string]appliedEntry{}, listed: listed, retained: map[string]bool{},
	}
	for _, entry := range entries {
		if err := d.addStated(ctx, entry, unlisted); err != nil {
			return err
		}
		delete(unlisted, l.name(entry))
	}
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		if err := d.addUnlisted(ctx, unlisted[name].Entry); err != nil {
			return err
		}
	}
	changes.managed.records = append(changes.managed.records, d.record)
	return nil
}

func (d listDiff[E]) addStated(ctx context.Context, entry E, current map[string]storedEntry[E]) error {
	change := api.StateChange{Action: api.StateAdd, Kind: d.kind, Name: d.name(entry), Module: moduleOf(d.module, entry)}
	stored, exists := current[change.Name]
	var previous *E
	var before map[string]string
	if exists {
		change.Action = api.StateUpdate
		previous = &stored.Entry
		before = d.fieldsOf(stored.Entry)
		if d.inherit != nil {
			entry = d.inherit(entry, stored.Entry)
		}
	}
	last, managed := d.view.applied.Entries[d.kind][change.Name]
	change.Reverts = managed && (!exists || last.Version != d.version(stored))
	change.Detail = describeFieldChanges(before, d.fieldsOf(entry))
	next := d.secretsOf(entry, d.files)
	references := without(next.References, []string{""})
	if len(references) > 0 && (change.Reverts || next.Ciphertexts != last.Ciphertexts) {
		change.Detail = joinNonEmpty(change.Detail, "new value from "+strings.Join(references, ", "))
	}
	if exists && change.Detail == "" {
		d.stated[change.Name] = next
		return nil
	}
	obstacle, err := d.findObstacle(ctx, entry, previous)
	if err != nil {
		return err
	}
	if obstacle == "" && change.Reverts && d.held != nil && d.isAsApplied(entry, next, last) {
		if obstacle, err = d.held(ctx, d.view, entry); err != nil {
			return err
		}
		d.retained[change.Name] = obstacle != ""
	}
	if obstacle != "" {
		change.Detail = obstacle
		d.changes.managed.waiting = append(d.changes.managed.waiting, change)
		d.changes.managed.neededLater = append(d.changes.managed.neededLater, references...)
		return nil
	}
	readable, err := d.view.allows(ctx, d.readAction, change.Module)
	if err != nil {
		return err
	}
	if !readable {
		change.Detail = ""
	}
	for _, reference := range references {
		d.changes.managed.needed[reference] = d.files.Digest(reference)
	}
	d.stated[change.Name] = next
	d.changes.summary = append(d.changes.summary, change)
	d.changes.managed.puts = append(d.changes.managed.puts, func(ctx context.Context, w *writer) error {
		return nameError(d.kind, change.Name, d.put(ctx, w, entry, previous))
	})
	return nil
}

// isAsApplied reports whether the file states an entry as it did when it was last applied.
func (d listDiff[E]) isAsApplied(entry E, next, last appliedEntry) bool {
	if len(without(next.References, []string{""})) > 0 {
		return next.Ciphertexts == last.Ciphertexts
	}
	return d.version(storedEntry[E]{Entry: entry}) == last.Version
}

func (d listDiff[E]) findObstacle(ctx context.Context, entry E, previous *E) (string, error) {
	if module := moduleOf(d.module, entry); module != "" && !d.view.built[module] {
		d.changes.modules = append(d.changes.modules, module)
		known, err := inventory.Known(ctx, d.view.Tx, module)
		if err != nil {
			return "", err
		}
		if !known {
			return "the module is not known yet; apply again once its repository is watched", nil
		}
	}
	if d.obstacle == nil {
		return "", nil
	}
	return d.obstacle(d.view, entry, previous), nil
}

func (d listDiff[E]) addUnlisted(ctx context.Context, entry E) error {
	change := api.StateChange{Action: api.StateRemove, Kind: d.kind, Name: d.name(entry), Module: moduleOf(d.module, entry)}
	_, managed := d.view.applied.Entries[d.kind][change.Name]
	change.Detail = d.view.applied.whyKept(d.origin, d.kind, change.Name)
	switch {
	case !managed && slices.Contains(d.view.current.transient, change.Module):
		return nil
	case change.Detail != "":
	case d.remove == nil || (d.protected != nil && d.protected(d.view, entry)):
		change.Detail = "only its own command removes it"
	default:
		d.changes.summary = append(d.changes.summary, change)
		d.changes.managed.removals = append(d.changes.managed.removals, func(ctx context.Context, w *writer) error {
			return nameError(d.kind, change.Name, d.remove(ctx, w, entry))
		})
		return nil
	}
	readable, err := d.view.allows(ctx, d.readAction, change.Module)
	if err != nil {
		return err
	}
	if readable {
		d.changes.kept = append(d.changes.kept, change)
	}
	return nil
}

// record updates the applied state after the writes. An entry that the file has dropped stays managed while it exists.
func (d listDiff[E]) record(ctx context.Context, w *writer) error {
	current, err := d.readByName(ctx, w.view)
	if err != nil {
		return err
	}
	records := map[string]appliedEntry{}
	for name, record := range w.applied.Entries[d.kind] {
		if !d.listed[name] {
			record = record.droppedBy(d.origin)
		}
		if _, exists := current[name]; exists || d.retained[name] {
			records[name] = record
		}
	}
	for name, record := range d.stated {
		stored, exists := current[name]
		if !exists { // it would be a difference forever
			return nameError(d.kind, name, &api.Error{
				Code: api.CodeInvalidInput, Message: "Mesh does not list it under this name",
				Remedy: "use the canonical spelling, such as a path without a final slash; mesh export shows it for an entry that a command has added",
			})
		}
		record.Version = d.version(stored)
		record.Origins = records[name].Origins
		records[name] = record.statedBy(d.origin)
	}
	w.applied.Entries[d.kind] = records
	return nil
}
