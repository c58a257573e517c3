package nodehealth

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// publishRepairs publishes one event for each new repair. A host repeats its latest repairs in every report, because
// reports can be lost. It must run after updateNodeHealth, which creates and locks the node's row.
func publishRepairs(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	var repairs []schema.Repair
	_ = json.Unmarshal(report.Inventory[schema.InventoryRepairs], &repairs) // absent until the first repair
	if len(repairs) == 0 {
		return nil
	}
	var last int64
	if err := tx.QueryRow(ctx, `SELECT last_repair FROM mesh.node_health WHERE node = $1`, report.Node).Scan(&last); err != nil {
		return fmt.Errorf("read the last repair of node %s: %w", report.Node, err)
	}
	var events []extension.Event
	for _, repair := range repairs {
		if repair.Number > last {
			last = repair.Number
			events = append(events, extension.Event{
				Type: "resource.repaired", Subject: nodeEventSubject(report.Node),
				Data: map[string]string{"resource": repair.Resource, "action": repair.Action, "cause": repair.Cause},
			})
		}
	}
	if len(events) == 0 {
		return nil
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.node_health SET last_repair = $2 WHERE node = $1`, report.Node, last); err != nil {
		return fmt.Errorf("store the last repair of node %s: %w", report.Node, err)
	}
	return c.Events.Publish(ctx, tx, events...)
}
