package backup

import (
	"context"
	"crypto/ed25519"
	"embed"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Migrations returns the backup extension's database migrations. They are exported because the installer must
// apply them before any controller runs.
func Migrations() []store.Migration { return store.Embedded(migrationFiles, "backup") }

// Config configures the backup extension.
type Config struct {
	Mesh, Version string
	Epoch         int64
	Key           ed25519.PrivateKey // the declaration signing key, needed to decrypt the stored [Installation]
	Registry      func(ctx context.Context, q inventory.Queryer) (*registry.Client, error)
}

// Backup implements the API methods that set the recovery key, and create and list backups.
type Backup struct{ config Config }

// New returns a Backup that uses config.
func New(config Config) *Backup { return &Backup{config} }

// Extension returns the controller extension that serves the backup API.
func (b *Backup) Extension() extension.Extension {
	type mc = extension.MethodContext
	return extension.Extension{
		Name: "backup", Requires: []string{"inventory"}, Migrations: Migrations(),
		AfterRestore: recordEpoch,
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.BackupKey, extension.Options{
					Validate: extension.Valid(func(in api.RecoveryKeyIn) error { return backupfile.CheckRecipient(in.Recipient) }),
				},
					func(ctx context.Context, c *mc, in api.RecoveryKeyIn) (api.RecoveryKey, error) {
						return storeRecoveryKey(ctx, c.Tx, c.Caller.Name, in)
					}),
				extension.Handle(api.BackupShow, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.Backups, error) {
					return b.listBackups(ctx, c.Tx)
				}),
				extension.Handle(api.BackupWrite, extension.Options{LongPoll: true}, func(ctx context.Context, c *mc, _ api.None) (api.File, error) {
					return b.prepareForCurrentKey(ctx, c.Context, request{by: c.Caller.Name})
				}),
				extension.Handle(api.BackupWriteImages, extension.Options{LongPoll: true}, func(ctx context.Context, c *mc, _ api.None) (api.File, error) {
					return b.prepareForCurrentKey(ctx, c.Context, request{by: c.Caller.Name, includeImages: true})
				}),
			}
		},
		Catalog: extension.Catalog{Actions: []string{api.BackupKey.Action, api.BackupShow.Action, api.BackupWrite.Action}},
		SelfCheck: func(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
			old, ageErr := checkBackupAge(ctx, c)
			missing, pinErr := b.findMissingPinnedVersions(ctx, c.Store)
			return append(old, missing...), errors.Join(ageErr, pinErr)
		},
	}
}

// readRecoveryKey returns the public key that backups are encrypted to, or nil if there is none.
func readRecoveryKey(ctx context.Context, q inventory.Queryer) (*api.RecoveryKey, error) {
	var key api.RecoveryKey
	err := q.QueryRow(ctx, `SELECT recipient, made_by, made_at FROM mesh.recovery_key`).Scan(&key.Recipient, &key.MadeBy, &key.Made)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read public recovery key from the database: %w", err)
	}
	return &key, nil
}

func storeRecoveryKey(ctx context.Context, tx pgx.Tx, by string, in api.RecoveryKeyIn) (api.RecoveryKey, error) {
	put, err := tx.Exec(ctx, `
INSERT INTO mesh.recovery_key AS k (recipient, made_by) VALUES ($1, $2)
ON CONFLICT (one) DO UPDATE SET recipient = excluded.recipient, made_by = excluded.made_by, made_at = excluded.made_at
WHERE $3 OR k.recipient = excluded.recipient`, in.Recipient, by, in.Replace)
	if err != nil {
		return api.RecoveryKey{}, fmt.Errorf("store public recovery key: %w", err)
	}
	key, err := readRecoveryKey(ctx, tx)
	if err != nil {
		return api.RecoveryKey{}, err
	}
	if put.RowsAffected() == 0 {
		return *key, &api.Error{
			Code:    api.CodeConflict,
			Message: fmt.Sprintf("the mesh already has a recovery key, created by %s at %s", key.MadeBy, key.Made.UTC().Format(time.RFC3339)),
			Remedy:  "if it is lost, create a new one with mesh backup key --replace; existing backups still need the old key",
		}
	}
	return *key, nil
}

// listLimit is the number of recent backups to list.
const listLimit = 20

// targetRow is the ID in mesh.backups of the last backup for a target. It counts only for [checkBackupAge], because the target has its
// own list.
const targetRow = "target"

func (b *Backup) listBackups(ctx context.Context, tx pgx.Tx) (api.Backups, error) {
	out := api.Backups{Mesh: b.config.Mesh, Held: []string{}, Rebuilt: []string{}}
	var err error
	if out.Key, err = readRecoveryKey(ctx, tx); err != nil {
		return out, err
	}
	installation, err := b.Installation(ctx, tx)
	if err != nil && !errors.Is(err, errNoInstallation) {
		return out, err
	}
	held, rebuilt, err := classifyModulesForBackup(ctx, tx, installation)
	if err != nil {
		return out, err
	}
	for _, m := range held {
		out.Held = append(out.Held, m.Module)
	}
	for _, m := range rebuilt {
		out.Rebuilt = append(out.Rebuilt, m.Module)
	}
	// Release 0.6 has stored a row for each scheduled backup at a target, under another ID than the target's.
	rows, err := tx.Query(ctx, `
SELECT id, written_by, written_at, bytes FROM mesh.backups WHERE id <> $2 AND written_by <> 'the schedule'
ORDER BY written_at DESC LIMIT $1`, listLimit, targetRow)
	if err == nil {
		out.Backups, err = pgx.CollectRows(rows, pgx.RowToStructByPos[api.Backup])
	}
	if err != nil {
		return out, fmt.Errorf("list backups: %w", err)
	}
	return out, nil
}

// maxBackupAge is the age at which the newest backup triggers a warning. It is a week plus a day, so that a
// slightly late weekly backup causes no warning.
const maxBackupAge = 8 * 24 * time.Hour

// checkBackupAge warns if backups have stopped, because a scheduled job can fail unnoticed.
func checkBackupAge(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	var last *time.Time
	if err := c.Store.QueryRow(ctx, `SELECT max(written_at) FROM mesh.backups`).Scan(&last); err != nil {
		return nil, fmt.Errorf("read the time of the last backup: %w", err)
	}
	if last == nil || c.Clock.Now().Sub(*last) < maxBackupAge {
		return nil, nil
	}
	return []api.Finding{{
		Check: "backup.old", Severity: extension.SeverityWarning, Message: "the last backup was written " + last.UTC().Format(time.RFC3339),
		Fix: "run mesh backup -o FILE, and check why the scheduled backup stopped",
	}}, nil
}
