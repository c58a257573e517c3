package appbackup

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// addRetention sets the fields of a command that decide how long the host retains data.
func (r runner) addRetention(ctx context.Context, tx pgx.Tx, s step, in *command.BackupIn) error {
	supported, err := hasCapability(ctx, tx, s.host(), command.CapabilityRetention)
	if err != nil {
		return err
	}
	if supported && s.writesPoint() && r.Saving != nil {
		in.BeforeJob = r.Saving.BeforeJob
	}
	if s.Action != command.BackupExpire.Name {
		return nil
	}
	if s.KeepAll || r.Version.KeepsEarlier || r.isPartialMeshBackup() {
		in.Keep = api.BackupRetention{Last: math.MaxInt32}
		return nil
	}
	current, err := readSettings(ctx, tx)
	if err != nil {
		return err
	}
	in.Keep = current.Policy.Keep
	if r.Module == api.MeshBackups { // each is large, and shares no data with the others
		return nil
	}
	in.KeepHours = *current.Policy.KeepHours
	emptied, err := readEmptied(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	for _, e := range emptied {
		in.KeepIDs = append(in.KeepIDs, e.Backup)
	}
	if supported {
		return nil
	}
	backups, err := readBackups(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	keepByCount(in, backups)
	return nil
}

// keepByCount replaces the rules that an older host would refuse with a number of newest backups that includes the same ones.
func keepByCount(in *command.BackupIn, backups []api.DataBackup) {
	for i, backup := range backups {
		isRecent := in.Time.Sub(backup.Time) < time.Duration(in.KeepHours)*time.Hour
		if isRecent || slices.Contains(in.KeepIDs, backup.ID) {
			in.Keep.Last = max(in.Keep.Last, i+1)
		}
	}
	in.KeepHours = 0
	in.KeepIDs = nil
}
