// Package backupindex converts a backup's parts to and from their form in the index at a target. The controller converts them
// too, because an older host does not; a second conversion changes nothing.
package backupindex

import "github.com/mesh-control/mesh/reconcile/api"

// indexedExtra is the kind of an extra database in the index at a target, where it follows its main database. Everywhere else it
// is nested in that part, but an older host would delete the snapshots that it does not find in the index.
const indexedExtra = "extra-database"

// Flatten makes each extra database a part of its own.
func Flatten(parts []api.BackupPart) (flat []api.BackupPart) {
	for _, part := range parts {
		main, extras := len(flat), part.Extras
		part.Extras = nil
		flat = append(flat, part)
		for _, extra := range extras {
			flat[main].Bytes -= extra.Bytes
			flat = append(flat, api.BackupPart{
				Kind: indexedExtra, Name: extra.Name, Node: part.Node, Provider: part.Provider,
				Snapshot: extra.Snapshot, Bytes: extra.Bytes, Extensions: extra.Extensions, Roles: extra.Roles,
			})
		}
	}
	return flat
}

// Nest is the inverse of Flatten.
func Nest(flat []api.BackupPart) (parts []api.BackupPart) {
	for _, part := range flat {
		if part.Kind != indexedExtra || len(parts) == 0 {
			parts = append(parts, part)
			continue
		}
		main := &parts[len(parts)-1]
		main.Bytes += part.Bytes
		main.Extras = append(main.Extras, api.ExtraDatabase{Name: part.Name, Snapshot: part.Snapshot, Bytes: part.Bytes, Extensions: part.Extensions, Roles: part.Roles})
	}
	return parts
}
