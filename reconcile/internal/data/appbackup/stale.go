package appbackup

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// readStaleBackups returns the cached backups that a mesh wrote after another had taken the target. [readBackups] omits them.
func readStaleBackups(ctx context.Context, q extension.Queryer, module string) ([]api.DataBackup, error) {
	return store.Value[[]api.DataBackup](ctx, q, "list the stale backups of "+module,
		`SELECT (SELECT stale FROM mesh.backup_lists WHERE module = $1)`, module)
}

// storeListing replaces a module's cached backups with a list from the target, which may include stale ones.
func storeListing(ctx context.Context, tx pgx.Tx, module string, listed []api.DataBackup) error {
	valid := slices.DeleteFunc(slices.Clone(listed), func(b api.DataBackup) bool { return b.Stale })
	if err := storeBackups(ctx, tx, module, valid); err != nil {
		return err
	}
	stale := slices.DeleteFunc(append([]api.DataBackup{}, listed...), func(b api.DataBackup) bool { return !b.Stale })
	return store.Exec(ctx, tx, "store the stale backups of "+module, `UPDATE mesh.backup_lists SET stale = $2 WHERE module = $1`, module, stale)
}

// readRestorable returns the backups from which a restore chooses, newest first. They include the stale ones only if it names a backup.
func readRestorable(ctx context.Context, q extension.Queryer, in api.RestoreIn) ([]api.DataBackup, error) {
	backups, err := readBackups(ctx, q, backupOwner(in))
	if err != nil {
		return nil, err
	}
	if in.Backup == "" {
		return backups, nil
	}
	stale, err := readStaleBackups(ctx, q, backupOwner(in))
	if err != nil {
		return nil, err
	}
	return append(backups, stale...), nil
}
