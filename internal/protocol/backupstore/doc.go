// Package backupstore stores a module's backups in a restic repository.
//
// Each part of a backup is a snapshot. A last snapshot, the index, lists them, and the backup exists only once its
// index does. A failed or interrupted backup is therefore never listed or restored, and does not count for retention.
// The index is also a tag of its snapshot, so one call to restic lists all backups.
//
// The index is needed because restic 0.14 stores a truncated stream as a valid snapshot if its writer is killed, and
// stores incomplete snapshots of unreadable directories.
//
// The other decisions are:
//
//   - Mesh applies the retention itself. `restic forget` selects snapshots one by one, so a part of a failed backup
//     could displace that of a complete one. Snapshots that no kept index lists are deleted.
//   - Each module has its own repository. Pruning locks a whole repository, and anyone with its password can read all
//     of it.
//   - Reads take no lock, so a full target or the lock of a dead node cannot prevent a restore.
//
// # Writers
//
// A target has one writer. A mesh that takes it adds a record with the next number, and no record is ever changed or deleted. That
// needs no conditional write: simultaneous claims leave two records, of which every reader chooses the same. See [Store.Claim].
//
// Release 0.6 ignores the records. What it writes after its replacement is recognised by the index's number and time, and is stale;
// see [Writers.MarkStale].
package backupstore
