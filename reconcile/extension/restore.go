package extension

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// Restore describes a restore from backup to [Extension.AfterRestore].
type Restore struct {
	Epoch      int64     `json:"epoch"`      // the declaration epoch that the restore started
	Backup     string    `json:"backup"`     // ID of the backup
	BackupTime time.Time `json:"backupTime"` // changes made after this time were lost
	Node       string    `json:"node"`       // the control-plane node, which is now on a new machine
	Manifests  []string  `json:"manifests"`  // digests of the module manifests whose artifacts were in the backup
}

// RecordRestore records a restore from backup and runs the registered extensions' AfterRestore hooks in tx.
// An extension that is not registered here, such as a plugin, has its hook run by [Host.Initialize] when a
// controller that includes it first starts.
func (h *Host) RecordRestore(ctx context.Context, tx pgx.Tx, restore Restore) error {
	_, err := tx.Exec(ctx, `INSERT INTO mesh.restores (epoch, details) VALUES ($1, $2) ON CONFLICT DO NOTHING`, restore.Epoch, restore)
	if err != nil {
		return fmt.Errorf("record restore of backup %s: %w", restore.Backup, err)
	}
	return h.runRestoreHooks(ctx, tx)
}

// runRestoreHooks calls each AfterRestore hook for the restores that it has not seen, oldest first. The row
// locks make controllers that start together take turns.
func (h *Host) runRestoreHooks(ctx context.Context, tx pgx.Tx) error {
	rows, err := tx.Query(ctx, `SELECT details FROM mesh.restores ORDER BY epoch FOR UPDATE`)
	if err != nil {
		return fmt.Errorf("list restores: %w", err)
	}
	restores, err := pgx.CollectRows(rows, pgx.RowTo[Restore])
	if err != nil {
		return fmt.Errorf("list restores: %w", err)
	}
	for _, restore := range restores {
		for _, e := range h.extensions {
			if err := h.runRestoreHookOnce(ctx, tx, e, restore); err != nil {
				return fmt.Errorf("extension %s: AfterRestore for backup %s: %w", e.Name, restore.Backup, err)
			}
		}
	}
	return nil
}

func (h *Host) runRestoreHookOnce(ctx context.Context, tx pgx.Tx, e Extension, restore Restore) (err error) {
	defer recoverAsError(&err)
	// Record extensions without a hook too. A hook added by a later release must not reset state written since the restore.
	added, err := tx.Exec(ctx, `
INSERT INTO mesh.restore_hooks (epoch, extension) VALUES ($1, $2) ON CONFLICT DO NOTHING`, restore.Epoch, e.Name)
	if err != nil || added.RowsAffected() == 0 || e.AfterRestore == nil {
		return err
	}
	return e.AfterRestore(ctx, h.contexts[e.Name], tx, restore)
}
