package appbackup

import (
	"context"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// addRetention sets the fields of a command that decide how long the host retains data.
func (r runner) addRetention(ctx context.Context, tx pgx.Tx, s step, in *command.BackupIn) (err error) {
	if s.writesPoint() && r.Saving != nil {
		in.BeforeJob = r.Saving.BeforeJob
	}
	if r.discardsDatabases(s) {
		in.KeepDatabases, err = canKeepDatabases(ctx, tx, s.host(), in.Parts)
		return err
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
	backups, err := readBackups(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	if r.Module == api.MeshBackups {
		in.KeepIDs = lastOfEachHour(backups, *current.Policy.KeepHours)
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
	if id, found := lastConsistent(backups); found {
		in.KeepIDs = append(in.KeepIDs, id)
	}
	return nil
}

// discardsDatabases reports whether a step is the last that has the databases which the run's point is to bring back.
func (r *run) discardsDatabases(s step) bool {
	if s.Action == command.RestoreCommit.Name {
		return r.HasPoint
	}
	precedesDeletion := r.Kind == api.RunDeletion || (r.Saving != nil && r.Saving.Removal)
	return s.writesPoint() && precedesDeletion
}

// canKeepDatabases is false for a PostgreSQL provider from before extra databases, which would take a kept one for the module's own.
func canKeepDatabases(ctx context.Context, tx pgx.Tx, node string, parts []command.BackupPart) (can bool, _ error) {
	for _, part := range parts {
		if part.Kind != api.PartDatabase || part.Tool != "" {
			continue
		}
		manifest, _, err := deployedVersion(ctx, tx, part.Provider, node)
		if err != nil {
			return false, err
		}
		if !schema.AcceptsWish(manifest.Resources, schema.WishDatabases) {
			return false, nil
		}
		can = true
	}
	return can, nil
}
