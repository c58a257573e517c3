package nodes

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// publishDiskPressure publishes an event when a node's disk becomes low or full, and when it recovers. It must run after
// updateNodeHealth, which creates and locks the node's row.
func publishDiskPressure(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	status, reported := pressure.FromInventory(report.Inventory)
	if !reported {
		return nil
	}
	disk, before := status.WorstDisk(), pressure.Normal
	err := tx.QueryRow(ctx, `
UPDATE mesh.node_health h SET disk_level = $2 FROM mesh.node_health earlier
WHERE h.node = $1 AND earlier.node = $1 AND h.disk_level <> $2 RETURNING earlier.disk_level`, report.Node, disk.Level).Scan(&before)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("store the disk level of node %s: %w", report.Node, err)
	}
	subject, data := nodeEventSubject(report.Node), map[string]string{"path": disk.Path, "cause": disk.String()}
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
