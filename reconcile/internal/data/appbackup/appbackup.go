package appbackup

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/registry"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Kinds of work.
const (
	workAdvance = "backups.advance" // keyed by module
	workSweep   = "backups.sweep"
	workRecover = "backups.recover"
)

// Config holds the extension's dependencies.
type Config struct {
	Mesh string
	// Address and Fingerprint tell a host where to download the mesh's own backup.
	Address, Fingerprint string
	// MeshBackup returns that backup under the ID and time of its run, encrypted to a public recovery key.
	MeshBackup func(ctx context.Context, c *extension.Context, run api.BackupRun, recipient string) (api.File, error)
	// MeshImages writes the images that belong to it.
	MeshImages func(ctx context.Context, q extension.Queryer, w io.Writer) (lacking []string, _ error)
	// Delivery and ReaddressBuilder let a recovery tell the nodes the mesh's new address.
	Delivery         *delivery.Delivery
	ReaddressBuilder func(ctx context.Context, tx pgx.Tx, node string) error
	// Releases starts and aborts the built-in releases.
	Releases extension.Workflows
	// MoveReplica moves a replica that the scheduler has placed.
	MoveReplica func(ctx context.Context, tx pgx.Tx, module, from, to string) error
	// Placements lists the modules whose nodes the scheduler chooses.
	Placements func(ctx context.Context, q extension.Queryer) ([]api.PlaceIn, error)
	// Registry returns a client that may push. The caller closes it.
	Registry func(ctx context.Context, q extension.Queryer) (*registry.Client, error)
	Secrets  *secrets.Secrets
}

type service struct{ Config }

// Extension returns the extension to register with the controller.
func Extension(config Config) extension.Extension {
	s := &service{config}
	return extension.Extension{
		Name:       "data-backups",
		Requires:   []string{"inventory", "secrets", "commands", "jobs", "releases", "backup"},
		Migrations: extension.Migrations(migrationFiles, "data-backups"),
		CommandKinds: append([]command.Kind{command.ErasePoint, datagate.Confirm, command.MeasureData, command.ReadDeclaration},
			command.BackupKinds...),
		Gives:   extension.Ports{DataBackups: s},
		API:     s.apiMethods,
		Catalog: extension.Catalog{Actions: []string{api.BackupTargetSet.Action, api.BackupStart.Action, api.BackupRestore.Action}},
		Reconcilers: []extension.Reconciler{
			{Name: workAdvance, ShardBy: extension.ShardNone, Run: s.advance},
			{Name: workRecover, ShardBy: extension.ShardNone, Run: s.advanceRecovery},
			{Name: workTrials, ShardBy: extension.ShardNone, Run: startDueTrial, Periodic: []extension.Periodic{{Key: "all", Every: 5 * time.Minute}}},
			{Name: workPoints, ShardBy: extension.ShardNone, Run: schedulePoints, Periodic: []extension.Periodic{{Key: "all", Every: pointCheckInterval}}},
			{Name: workChanges, ShardBy: extension.ShardNone, Run: followChanges, Periodic: []extension.Periodic{{Key: "all", Every: changeInterval}}},
			{Name: workNewData, ShardBy: extension.ShardNone, Run: followNewData, Periodic: []extension.Periodic{{Key: "all", Every: newDataInterval}}},
			{Name: workSweep, ShardBy: extension.ShardNone, Run: sweep, Periodic: []extension.Periodic{{Key: "all", Every: 20 * time.Second}}},
		},
		StatusHandlers: []extension.StatusHandler{detectConflicts, handleReturn, listWrittenPoints, forgetReportedEvictions, detectReplacedNode},
		SelfCheck:      selfCheck, AfterRestore: abandonRuns, Prune: pruneRuns, References: listReferences,
	}
}

// runsPerKind is how many runs of each kind are retained for a module.
const runsPerKind = 100

func pruneRuns(ctx context.Context, c *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	deleted, err := tx.Exec(ctx, `
DELETE FROM mesh.backup_runs WHERE id IN (
  SELECT id FROM (
    SELECT id, started_at, row_number() OVER (PARTITION BY module, kind ORDER BY position DESC) AS place
    FROM mesh.backup_runs WHERE ended_at IS NOT NULL) AS ended
  WHERE place > $1 OR started_at < mesh.mesh_now() - interval '400 days' LIMIT $2)`, runsPerKind, limits.Batch)
	if err != nil {
		return false, fmt.Errorf("delete old backup runs: %w", err)
	}
	if err := expirePoints(ctx, c, tx); err != nil {
		return false, err
	}
	return deleted.RowsAffected() == int64(limits.Batch), deleteUnusedVersions(ctx, tx)
}

// abandonRuns ends the runs that were active when the mesh was backed up, which include that backup itself. It also pauses
// the schedule until a recovery from a target has restored the modules.
func abandonRuns(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	_, pauseErr := tx.Exec(ctx,
		`UPDATE mesh.backup_settings SET next_at = NULL WHERE NOT EXISTS (SELECT FROM mesh.recovery WHERE state ? 'manual')`)
	_, err := tx.Exec(ctx, `
WITH forgotten AS (DELETE FROM mesh.backup_runs WHERE ended_at IS NULL AND kind = ANY($1))
UPDATE mesh.backup_runs SET state = $2, message = $3, ended_at = mesh.mesh_now() WHERE ended_at IS NULL AND kind <> ALL($1)`,
		[]string{api.RunBackup, api.RunTrial},
		api.RunFailed, "the mesh was recovered from a backup taken during the run, which may have taken effect; check with mesh doctor")
	if err := errors.Join(pauseErr, err); err != nil {
		return fmt.Errorf("end backup runs after the restore: %w", err)
	}
	if err := clearDue(ctx, tx, ""); err != nil {
		return err
	}
	return releaseAbandonedHolds(ctx, tx)
}
