package monitoring

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// diskRecoveryDelay is how long a disk must stay normal to count as recovered. On a small disk, each build and the
// clean-up after it cross both of the host's thresholds.
const diskRecoveryDelay = time.Hour

// publishDiskPressure publishes an event when a node's disk becomes low or full, and when it recovers.
func publishDiskPressure(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	status, reported := pressure.FromInventory(report.Inventory)
	if !reported {
		return nil
	}
	disk, before := status.WorstDisk(), pressure.Normal
	var normalSince *time.Time
	err := tx.QueryRow(ctx, `SELECT coalesce(max(level), 0), max(normal_since) FROM mesh.disk_levels WHERE node = $1`, report.Node).Scan(&before, &normalSince)
	if err != nil {
		return fmt.Errorf("read the disk level of node %s: %w", report.Node, err)
	}
	if disk.Level == before && normalSince == nil {
		return nil
	}
	if disk.Level == pressure.Normal {
		now := c.Clock.Now()
		if normalSince == nil {
			return storeDiskLevel(ctx, tx, report.Node, pressure.Low, &now)
		}
		if now.Sub(*normalSince) < diskRecoveryDelay {
			return nil
		}
	}
	if err := storeDiskLevel(ctx, tx, report.Node, disk.Level, nil); err != nil {
		return err
	}
	if disk.Level == before {
		return nil
	}
	subject, data := extension.Resource{Type: "node", ID: report.Node}, map[string]string{"path": disk.Path, "cause": disk.String()}
	var events []extension.Event
	if before == pressure.Normal { // also if the disk has filled between two reports, for those who subscribe only to this
		events = append(events, extension.Event{Type: "disk.low", Subject: subject, Data: data})
	}
	switch disk.Level {
	case pressure.Full:
		events = append(events, extension.Event{Type: "disk.full", Subject: subject, Data: data})
	case pressure.Normal:
		events = append(events, extension.Event{Type: "disk.recovered", Subject: subject})
	}
	return c.Events.Publish(ctx, tx, events...)
}

func storeDiskLevel(ctx context.Context, tx pgx.Tx, node string, level pressure.Level, normalSince *time.Time) error {
	return store.Exec(ctx, tx, "store the disk level of node "+node, `
INSERT INTO mesh.disk_levels (node, level, normal_since) VALUES ($1, $2, $3)
ON CONFLICT (node) DO UPDATE SET level = $2, normal_since = $3`, node, level, normalSince)
}
