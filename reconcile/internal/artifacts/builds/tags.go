package builds

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

const workRepairTag = "build.repair-tag"

// tagRepairer points a module's [registry.NewestTag] at its current manifest. The two differ after a build that was withdrawn
// or discarded.
type tagRepairer struct {
	restore func(ctx context.Context, q inventory.Queryer, module string) error // see [Config.RestoreNewest]
}

func enqueueTagRepair(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	return c.Work.Enqueue(ctx, tx, workRepairTag, module, time.Time{})
}

func (t tagRepairer) repair(ctx context.Context, run *extension.Run, module string) (string, error) {
	if t.restore == nil {
		return extension.Done, nil
	}
	var building bool // a builder moves the tag before its result is recorded
	err := run.Store.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.builds WHERE module = $1 AND outcome = '' AND purpose <> 'candidate')`, module).
		Scan(&building)
	if err != nil {
		return "", fmt.Errorf("list the unfinished builds of %s: %w", module, err)
	}
	if building {
		return extension.SyncAgain, nil
	}
	err = t.restore(ctx, run.Store, module)
	if registry.NotFound(err) { // the current manifest is lost, and its rebuild sets the tag
		return extension.Done, nil
	}
	return extension.Done, err
}

// checkTag queues a repair unless the builder has tagged the manifest that is current now.
func checkTag(ctx context.Context, c *extension.Context, tx pgx.Tx, job schema.Job, result schema.Result) error {
	if result.Manifest == nil {
		return nil
	}
	manifests, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return err
	}
	if manifests[result.Module].Digest == result.Digest && !job.Candidate {
		return nil
	}
	return enqueueTagRepair(ctx, c, tx, result.Module)
}
