package monitoring

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// publishDiskPressure publishes an event when a node's disk becomes low or full, and when it recovers.
func publishDiskPressure(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	status, reported := pressure.FromInventory(report.Inventory)
	if !reported {
		return nil
	}
	disk, before := status.WorstDisk(), pressure.Normal
	if err := tx.QueryRow(ctx, `SELECT coalesce(max(level), 0) FROM mesh.disk_levels WHERE node = $1`, report.Node).Scan(&before); err != nil {
		return fmt.Errorf("read the disk level of node %s: %w", report.Node, err)
	}
	if disk.Level == before {
		return nil
	}
	_, err := tx.Exec(ctx, `INSERT INTO mesh.disk_levels (node, level) VALUES ($1, $2) ON CONFLICT (node) DO UPDATE SET level = $2`, report.Node, disk.Level)
	if err != nil {
		return fmt.Errorf("store the disk level of node %s: %w", report.Node, err)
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
