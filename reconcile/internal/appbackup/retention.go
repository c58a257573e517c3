package appbackup

import (
	"context"
	"math"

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
	return nil
}
