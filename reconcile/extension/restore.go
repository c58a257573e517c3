package extension

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// Restore describes a completed restore from a backup. It is the argument of [Extension.AfterRestore].
type Restore struct {
	Epoch      int64     `json:"epoch"`      // the mesh's new epoch after the restore
	Backup     string    `json:"backup"`     // ID of the backup
	BackupTime time.Time `json:"backupTime"` // changes made after this time were lost
	Node       string    `json:"node"`       // the control-plane node, which is now on a new machine
	Manifests  []string  `json:"manifests"`  // digests of the module manifests whose artifacts were in the backup
	// Rehearsal means that the original mesh still runs. The restored one must affect nothing outside its machine.
	Rehearsal bool `json:"rehearsal,omitzero"`
}

// RecordRestore records in tx that a backup was restored, and runs the AfterRestore hook of each registered
// extension.
//
// An extension such as a plugin may not be registered during the restore. [Host.Initialize] runs its hook
// later, the first time a controller starts with that extension.
func (h *Host) RecordRestore(ctx context.Context, tx pgx.Tx, restore Restore) error {
	_, err := tx.Exec(ctx, `INSERT INTO mesh.restores (epoch, details) VALUES ($1, $2) ON CONFLICT DO NOTHING`, restore.Epoch, restore)
	if err != nil {
		return fmt.Errorf("record that backup %s was restored: %w", restore.Backup, err)
	}
	return h.runRestoreHooks(ctx, tx)
}

// runRestoreHooks calls each extension's AfterRestore hook for every restore that the extension has not yet
// handled, oldest first. It locks the restore rows, so that controllers starting together do not run hooks
// concurrently.
func (h *Host) runRestoreHooks(ctx context.Context, tx pgx.Tx) error {
	restores, err := store.Rows(ctx, tx, pgx.RowTo[Restore], "read the history of backup restores",
		`SELECT details FROM mesh.restores ORDER BY epoch FOR UPDATE`)
	if err != nil {
		return err
	}
	for _, restore := range restores {
		for _, e := range h.extensions {
			if err := h.runRestoreHookOnce(ctx, tx, e, restore); err != nil {
				return fmt.Errorf("run AfterRestore hook of extension %s for backup %s: %w", e.Name, restore.Backup, err)
			}
		}
	}
	return nil
}

func (h *Host) runRestoreHookOnce(ctx context.Context, tx pgx.Tx, e Extension, restore Restore) (err error) {
	defer recoverAsError(&err)
	// Mark the restore as handled even if the extension has no AfterRestore hook. A later release may add
	// one. That hook must not run for this old restore, because it would reset state written since then.
	added, err := tx.Exec(ctx, `
INSERT INTO mesh.restore_hooks (epoch, extension) VALUES ($1, $2) ON CONFLICT DO NOTHING`, restore.Epoch, e.Name)
	if err != nil || added.RowsAffected() == 0 || e.AfterRestore == nil {
		return err
	}
	return e.AfterRestore(ctx, h.contexts[e.Name], tx, restore)
}
