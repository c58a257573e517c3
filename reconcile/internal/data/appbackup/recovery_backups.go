package appbackup

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/recovery"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
)

// recoveryBackups implements [recovery.Backups].
type recoveryBackups struct{ service *service }

func (recoveryBackups) List(ctx context.Context, q extension.Queryer, module string) ([]api.DataBackup, error) {
	return readBackups(ctx, q, module)
}

func (b recoveryBackups) ReadVersion(ctx context.Context, q extension.Queryer, module, id string) (*moduleversion.Record, error) {
	return b.service.readVersion(ctx, q, module, id)
}

func (b recoveryBackups) ListMissingImages(ctx context.Context, tx pgx.Tx, record *moduleversion.Record) ([]string, error) {
	return b.service.missingImages(ctx, tx, record)
}

func (recoveryBackups) StartScan(ctx context.Context, c *extension.MethodContext, module string) (api.BackupRun, error) {
	return startScan(ctx, c, api.BackupModuleIn{Module: module})
}

func (b recoveryBackups) StartRestore(ctx context.Context, c *extension.MethodContext, in api.RestoreIn, source api.DataBackup) (api.BackupRun, error) {
	restore := newRun(c.Context, in.Module, api.RunRestore, c.Caller.Name)
	restore.Backup = in.Backup
	restore.Recovers = true
	restore.Request = &request{RestoreIn: in, Source: &source, NewServers: true}
	return b.service.startChange(ctx, c, restore)
}

func (recoveryBackups) FindRun(ctx context.Context, q extension.Queryer, id string) (*recovery.Run, error) {
	return describeFirstRun(ctx, q, `WHERE id = $1`, id)
}

func (recoveryBackups) FindActiveRun(ctx context.Context, q extension.Queryer, module string) (*recovery.Run, error) {
	return describeFirstRun(ctx, q, `WHERE ended_at IS NULL AND (module = $1 OR kind = $2)`, module, api.RunTarget)
}

func describeFirstRun(ctx context.Context, q extension.Queryer, clause string, args ...any) (*recovery.Run, error) {
	runs, err := queryRuns(ctx, q, clause, args...)
	if err != nil {
		return nil, err
	}
	if len(runs) == 0 {
		return nil, nil
	}
	r := runs[0]
	described := &recovery.Run{BackupRun: r.BackupRun, Failure: r.Failure, Notes: slices.Concat(r.Notes, r.Warnings)}
	if i := r.currentStep(); i >= 0 {
		described.CurrentStep = r.Plan[i].String()
	}
	return described, nil
}

func readCommandResponse(ctx context.Context, q extension.Queryer, id string) (recovery.Response, error) {
	c, err := readCommand(ctx, q, id)
	return recovery.Response{State: c.state, Message: c.message, Ended: c.ended, Result: c.result}, err
}

func (recoveryBackups) ResumeSchedule(ctx context.Context, tx pgx.Tx, now time.Time) error {
	current, err := readOptionalSettings(ctx, tx)
	if err != nil {
		return err
	}
	return store.Exec(ctx, tx, "resume the scheduled backups",
		`UPDATE mesh.backup_settings SET next_at = $1, changed_at = mesh.mesh_now()`, nextBackup(current.Policy, now))
}
