package state

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/schema"
)

// managedLists is in the order of their writes. Access comes last, because it can change the caller's own permissions.
var managedLists = []interface {
	export(ctx context.Context, v *view, into *document, omitted map[string]string) error
	diff(ctx context.Context, v *view, wanted *document, d *changeSet) error
}{variables, givenSecrets, passwords, addressLists, forwardAuths, pathRules, moduleGrants, trustRules, mirrors, webhooks, backupPolicy, sshAccess, roles, groups, operators}

// managedList describes a list whose entries need the permissions of their own commands, and are pruned only if an apply has
// stated them.
type managedList[E any] struct {
	kind       string
	readAction string
	field      func(*document) *[]E
	name       func(E) string
	read       func(context.Context, *view) ([]storedEntry[E], error)
	// put creates or replaces an entry. previous is nil for a new one.
	put func(ctx context.Context, w *writer, entry E, previous *E) error

	// The remaining fields are optional.

	remove     func(context.Context, *writer, E) error
	module     func(E) string
	compared   func(E) map[string]string // the fields that can differ, for display
	references func(*E) []*string        // the fields that name encrypted values
	inherit    func(entry, previous E) E // fills in the fields that the file leaves as they are
	// obstacle returns why an entry cannot be written yet, with the remedy, or "".
	obstacle func(v *view, entry E, previous *E) string
	// held is like obstacle, for an entry that the mesh has changed since it was applied, and that the file has not.
	held      func(context.Context, *view, E) (string, error)
	protected func(*view, E) bool // reports whether an entry must not be pruned
}

type storedEntry[E any] struct {
	Entry         E
	SecretVersion string // changes with the entry's secret values
}

// unversioned returns the result of a [managedList.read] for entries that have no secret values.
func unversioned[E any](entries []E, err error) ([]storedEntry[E], error) {
	return versioned(entries, make([]string, len(entries)), err)
}

// versioned returns the result of a [managedList.read] for entries and the versions of their secret values.
func versioned[E any](entries []E, versions []string, err error) ([]storedEntry[E], error) {
	if err != nil {
		return nil, err
	}
	stored := make([]storedEntry[E], len(entries))
	for i, entry := range entries {
		stored[i] = storedEntry[E]{entry, versions[i]}
	}
	return stored, nil
}

func fieldsExcept[E any](omit ...string) func(E) map[string]string {
	return func(entry E) map[string]string { return flatten(entry, omit...) }
}

func (l managedList[E]) readByName(ctx context.Context, v *view) (map[string]storedEntry[E], error) {
	all, err := l.read(ctx, v)
	if err != nil {
		return nil, fmt.Errorf("list the entries of kind %s: %w", l.kind, err)
	}
	byName := map[string]storedEntry[E]{}
	for _, stored := range all {
		byName[l.name(stored.Entry)] = stored
	}
	return byName, nil
}

func (l managedList[E]) fieldsOf(entry E) map[string]string {
	if l.compared == nil {
		return nil
	}
	return l.compared(entry)
}

// version changes with anything that a command can change about an entry.
func (l managedList[E]) version(stored storedEntry[E]) string {
	return schema.Digest(fmt.Appendf(nil, "%q %q", l.fieldsOf(stored.Entry), stored.SecretVersion))
}

// secretsOf returns an entry's record, without its version.
func (l managedList[E]) secretsOf(entry E, files sopsfile.Set) (record appliedEntry) {
	if l.references == nil {
		return record
	}
	for _, reference := range l.references(&entry) {
		record.References = append(record.References, *reference)
		record.Ciphertexts += files.Digest(*reference)
	}
	return record
}

func (l managedList[E]) export(ctx context.Context, v *view, into *document, omitted map[string]string) error {
	readable, err := v.allows(ctx, l.readAction, "")
	if err != nil {
		return err
	}
	if !readable {
		omitted[l.kind] = l.readAction
		return nil
	}
	current, err := l.readByName(ctx, v)
	if err != nil {
		return err
	}
	entries := []E{}
	for _, name := range slices.Sorted(maps.Keys(current)) {
		entry := current[name].Entry
		if slices.Contains(v.current.transient, moduleOf(l.module, entry)) {
			continue
		}
		if record := v.applied.Entries[l.kind][name]; record.Version == l.version(current[name]) {
			for i, reference := range record.References {
				*l.references(&entry)[i] = reference
			}
		}
		entries = append(entries, entry)
	}
	*l.field(into) = entries
	return nil
}
