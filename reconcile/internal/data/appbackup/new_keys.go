package appbackup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/newkeys"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/backupindex"
)

// retiredTarget holds the [api.BackupTargetIn] of a location from before the mesh's keys were replaced. Mesh only reads from it.
func retiredTarget(location string) extension.Secret {
	return extension.Secret{Name: "data-backups/retired-target/" + location}
}

// unscoped returns the name under which one of this extension's secrets is stored, for a caller without its context.
func unscoped(secret extension.Secret) extension.Secret {
	return extension.Secret{Name: "data-backups/" + secret.Name}
}

// Unfinished describes the runs in progress, whose steps must all use the same target.
func Unfinished(ctx context.Context, q extension.Queryer) (descriptions []string, _ error) {
	return store.Value[[]string](ctx, q, "list the backups and restores in progress", `
SELECT ARRAY(SELECT 'the ' || kind || ' of ' || module FROM mesh.backup_runs WHERE ended_at IS NULL
  UNION ALL SELECT 'the recovery of the mesh' FROM mesh.recovery WHERE active ORDER BY 1)`)
}

// ResealVersions keeps the secrets in backups and restore points usable on a node that gets a new key.
func ResealVersions(ctx context.Context, tx pgx.Tx, store *secrets.Secrets, change moduleversion.KeyChange) error {
	s := &service{Secrets: store}
	var versions []struct{ Module, ID string }
	if err := tx.QueryRow(ctx, `SELECT jsonb_agg(jsonb_build_object('module', module, 'id', id)) FROM mesh.backup_versions`).Scan(&versions); err != nil {
		return fmt.Errorf("list the versions of backups: %w", err)
	}
	for _, version := range versions {
		record, err := s.readVersion(ctx, tx, version.Module, version.ID)
		if err != nil {
			return err
		}
		if record == nil || len(record.Replicas[change.Node].Secrets) == 0 {
			continue
		}
		if err := change.ResealRecord(record); err != nil {
			return fmt.Errorf("seal the secrets of backup %s to the new key: %w", version.ID, err)
		}
		if err := s.storeVersion(ctx, tx, version.ID, record); err != nil {
			return err
		}
	}
	return nil
}

// RetireTarget makes the backups continue with another recovery key, in new repositories at the same target. The modules' old
// backups stay listed for as long as the policy keeps them. Those of the mesh do not, because they have the old keys.
func RetireTarget(ctx context.Context, tx pgx.Tx, store *secrets.Secrets, key newkeys.BackupKey, now time.Time) error {
	current, err := readSettings(ctx, tx)
	if errors.Is(err, errNoTarget) {
		return nil
	}
	if err != nil {
		return err
	}
	encoded, err := store.ResolveIn(ctx, tx, unscoped(currentTarget))
	if err != nil {
		return err
	}
	if err := store.Put(ctx, tx, unscoped(retiredTarget(current.Location)), encoded); err != nil {
		return err
	}
	var target api.BackupTargetIn
	if err := json.Unmarshal(encoded, &target); err != nil {
		return err
	}
	target.Target.Location = backupstore.LocationForKey(current.Location, key.Recipient)
	target.Recipient = key.Recipient
	target.Secret = key.Secret
	if err := validateTarget(target); err != nil {
		return err
	}
	if encoded, err = json.Marshal(target); err != nil {
		return err
	}
	if err := store.Put(ctx, tx, unscoped(currentTarget), encoded); err != nil {
		return err
	}
	retired := map[string]string{"location": current.Location}
	_, err = tx.Exec(ctx, `
WITH own AS (DELETE FROM mesh.backup_lists WHERE module = $3),
lists AS (UPDATE mesh.backup_lists SET backups = (
  SELECT coalesce(jsonb_agg($4::jsonb || backup ORDER BY position), '[]') FROM jsonb_array_elements(backups) WITH ORDINALITY AS e (backup, position))
  WHERE module <> $3)
UPDATE mesh.backup_settings SET location = $1, recipient = $2, next_at = CASE WHEN next_at IS NOT NULL THEN least(next_at, $5) END`,
		target.Target.Location, key.Recipient, api.MeshBackups, retired, now.Add(newKeysBackupDelay))
	if err != nil {
		return fmt.Errorf("store the new location of the backups: %w", err)
	}
	return nil
}

// newKeysBackupDelay lets the nodes rejoin before the modules' first backups for a new key.
const newKeysBackupDelay = 15 * time.Minute

// areAllRetired reports whether a module has backups, but none for the present key.
func areAllRetired(backups []api.DataBackup) bool {
	return len(backups) > 0 && !slices.ContainsFunc(backups, func(b api.DataBackup) bool { return b.Location == "" })
}

// withRetired adds the backups at retired locations to a list from the target. A step that expires backups applies its rule to
// them too, but only drops them from the list.
func (r runner) withRetired(ctx context.Context, tx pgx.Tx, s step, listed []api.DataBackup) ([]api.DataBackup, error) {
	cached, err := readBackups(ctx, tx, r.Module)
	if err != nil {
		return nil, err
	}
	retired := slices.DeleteFunc(cached, func(b api.DataBackup) bool { return b.Location == "" })
	all := slices.Concat(listed, retired)
	if len(retired) == 0 || s.Action != command.BackupExpire.Name {
		return all, nil
	}
	var in command.BackupIn
	if err := r.addRetention(ctx, tx, s, &in); err != nil {
		return nil, err
	}
	var indexes []backupstore.Backup
	for _, backup := range all {
		if !backup.Stale {
			indexes = append(indexes, backupstore.Backup{ID: backup.ID, Time: backup.Time})
		}
	}
	kept := backupstore.Retain(indexes, backupindex.Retention(in))
	return slices.DeleteFunc(all, func(b api.DataBackup) bool {
		return b.Location != "" && !slices.ContainsFunc(kept, func(index backupstore.Backup) bool { return index.ID == b.ID })
	}), nil
}

// targetOf returns the target of a step, which is a retired one if the step reads a backup from there.
func (r runner) targetOf(ctx context.Context, tx pgx.Tx, s step) (api.BackupTargetIn, error) {
	if !slices.Contains([]string{command.RestoreStage.Name, command.RestoreVersion.Name, command.RestoreTrial.Name}, s.Action) {
		return r.target, nil
	}
	backups, err := readBackups(ctx, tx, cmp.Or(s.FromModule, r.Module))
	if err != nil {
		return r.target, err
	}
	i := slices.IndexFunc(backups, func(b api.DataBackup) bool { return b.ID == r.Backup })
	if i < 0 || backups[i].Location == "" {
		return r.target, nil
	}
	encoded, err := r.service.Secrets.ResolveIn(ctx, tx, unscoped(retiredTarget(backups[i].Location)))
	if err != nil {
		return r.target, err
	}
	var retired api.BackupTargetIn
	if err := json.Unmarshal(encoded, &retired); err != nil {
		return r.target, err
	}
	// The target's S3 key may have been replaced since. Any other change of the target has cleared the lists.
	target := r.target
	target.Target.Location = retired.Target.Location
	target.Secret = retired.Secret
	return target, nil
}
