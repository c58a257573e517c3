// Package sandboxes is the extension that starts, hands out and deletes disposable copies of VMs.
//
// The builder turns a template into a job. A sandbox is a run of that job, but not a row of package jobs, whose runs never
// overlap and hold up backups and drains. The host's side is reconcile/host/sandbox.go.
//
//   - The host lists its sandboxes in its reports, so a lost message needs no repair.
//   - The host enforces the deadline, so a sandbox expires while the controller is down. A warm one starts with the job's
//     timeout, and a claim or an extension replaces that with a command.
//   - A claim locks a warm row and sets its operator, which nothing clears. A restore of the mesh deletes all sandboxes,
//     because one that is warm in the backup may have been used since.
//   - Deleting only marks the row. The reconciler then stops the run and releases the reservation, and repeats both after a crash.
package sandboxes

import (
	"context"
	"embed"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// The reconciler and its only key.
const (
	workKind = "sandboxes.reconcile"
	workKey  = "all"
)

// Extension returns the extension to register with the controller.
func Extension() extension.Extension {
	return extension.Extension{
		Name:         "sandboxes",
		Requires:     []string{"inventory", "capacity", "delivery", "commands", "jobs"},
		Migrations:   extension.Migrations(migrationFiles, "sandboxes"),
		CommandKinds: []command.Kind{command.JobDeadline},
		API:          apiMethods,
		Catalog:      extension.Catalog{Actions: []string{api.SandboxList.Action, api.SandboxCreate.Action, api.SandboxExec.Action}},
		Reconcilers: []extension.Reconciler{
			{Name: workKind, ShardBy: extension.ShardNone, Run: reconcile, Periodic: []extension.Periodic{{Key: workKey, Every: 15 * time.Second}}},
		},
		AfterRestore: deleteAfterRestore, TenantDeleted: deleteOfTenant, Prune: pruneDeleted, SelfCheck: checkTemplates,
	}
}

func wake(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	return c.Work.Enqueue(ctx, tx, workKind, workKey, time.Time{})
}

func deleteAfterRestore(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	return markDeleted(ctx, tx, "the mesh was recovered from a backup", false, `true`)
}

func deleteOfTenant(ctx context.Context, c *extension.Context, tenant string) (outcome string, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		if err := markDeleted(ctx, tx, "the tenant "+tenant+" was deleted", false, `tenant = $3`, tenant); err != nil {
			return err
		}
		remaining, err := read(ctx, tx, `NOT s.cleaned AND s.tenant = $1`, tenant)
		if err != nil {
			return err
		}
		if outcome = extension.Done; len(remaining) == 0 {
			return nil
		}
		outcome = extension.SyncAgain
		return wake(ctx, c, tx)
	})
	return outcome, err
}

func pruneDeleted(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	deleted, err := tx.Exec(ctx, `
DELETE FROM mesh.sandboxes WHERE id IN (SELECT id FROM mesh.sandboxes WHERE cleaned AND deleted_at < mesh.mesh_now() - interval '1 day' LIMIT $1)`,
		limits.Batch)
	if err != nil {
		return false, fmt.Errorf("delete old sandboxes: %w", err)
	}
	return deleted.RowsAffected() == int64(limits.Batch), nil
}

// checkTemplates reports the templates whose sandboxes have recently failed to boot, unless one has booted since.
func checkTemplates(ctx context.Context, c *extension.Context) (findings []api.Finding, _ error) {
	failed, err := read(ctx, c.Store, lastBootFailed)
	if err != nil {
		return nil, err
	}
	for _, s := range failed {
		findings = append(findings, api.Finding{
			Check: "sandboxes.failed", Severity: extension.SeverityWarning,
			Message: "a sandbox of " + s.templateID() + " did not start: " + s.Message,
			Fix:     "mesh logs --sandbox " + s.ID,
		})
	}
	return findings, nil
}
