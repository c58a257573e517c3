// Package nodehealth implements the node-controllers extension. It tracks node health and publishes an event when
// a node fails, recovers, stops reporting or reports again.
package nodehealth

import (
	"cmp"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations/*.sql
var migrations embed.FS

// Extension returns the extension to register with the controller.
func Extension() extension.Extension {
	var startedAt time.Time // when this controller started receiving reports
	return extension.Extension{
		Name:           "node-controllers",
		Requires:       []string{"inventory"},
		Migrations:     extension.Migrations(migrations, "node-controllers"),
		StatusHandlers: []extension.StatusHandler{updateNodeHealth, publishRepairs},
		Reconcilers: []extension.Reconciler{{
			Name: "node.silence", ShardBy: extension.ShardNone, Run: func(ctx context.Context, run *extension.Run, _ string) (string, error) {
				if run.Clock.Now().Sub(startedAt) < api.SilentAfter {
					return extension.Done, nil // give nodes time to report after controller downtime
				}
				return extension.Done, markSilentNodes(ctx, run)
			}, Periodic: []extension.Periodic{{Key: "all", Every: 15 * time.Second}},
		}},
		Start: func(_ context.Context, c *extension.Context) error { startedAt = c.Clock.Now(); return nil },
	}
}

func nodeEventSubject(node string) extension.Resource {
	return extension.Resource{Type: "node", ID: node}
}

// nodeHealth is a node's health as of its last report.
type nodeHealth struct {
	healthy, silent bool
	cause, reason   string
}

// healthOf returns the first failure in a report. A resource that keeps crashing counts even while it runs.
func healthOf(report schema.Report) nodeHealth {
	failure := func(cause string, fault schema.Fault) nodeHealth {
		return nodeHealth{cause: cause, reason: cmp.Or(fault.Reason, schema.FaultOther)}
	}
	if unsaved := report.Unsaved(); unsaved.Cause != "" {
		return failure(unsaved.Cause, unsaved.Fault)
	}
	faults := report.Faults()
	if api.ApplyFailed(report.Outcome) {
		return failure(report.Cause, faults[report.Failures().Resource])
	}
	for _, resource := range report.Resources {
		fault := faults[resource.ID]
		crashing := resource.Ready() && resource.Message != "" && fault.Reason != ""
		if resource.Failing() || crashing {
			return failure(resource.ID+": "+resource.Message, fault)
		}
	}
	return nodeHealth{healthy: true}
}

// updateNodeHealth stores the health derived from a report and publishes events for any change.
func updateNodeHealth(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	current, before := healthOf(report), nodeHealth{healthy: true}
	err := tx.QueryRow(ctx, `SELECT healthy, silent, cause FROM mesh.node_health WHERE node = $1 FOR UPDATE`, report.Node).
		Scan(&before.healthy, &before.silent, &before.cause)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("read the stored health status for node %s: %w", report.Node, err)
	}
	var machine schema.Machine
	_ = json.Unmarshal(report.Inventory[schema.InventoryMachine], &machine) // older hosts report no session
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.node_health AS h (node, healthy, cause, session) VALUES ($1, $2, left($3, 2000), $4)
ON CONFLICT (node) DO UPDATE SET healthy = excluded.healthy, cause = excluded.cause, silent = false, silent_since = NULL,
  heard = excluded.heard, session = excluded.session,
  resumed_at = CASE WHEN h.session <> $4 OR h.heard < excluded.heard - $5::interval THEN excluded.heard ELSE h.resumed_at END`,
		report.Node, current.healthy, current.cause, machine.Session, reportOverdue)
	if err != nil {
		return fmt.Errorf("store the health status for node %s: %w", report.Node, err)
	}
	var events []extension.Event
	if before.silent {
		events = append(events, extension.Event{Type: "node.heard", Subject: nodeEventSubject(report.Node)})
	}
	if before.healthy != current.healthy {
		event := extension.Event{Type: "node.recovered", Subject: nodeEventSubject(report.Node)}
		if !current.healthy {
			event.Type, event.Data = "node.failing", map[string]string{"cause": current.cause, "reason": current.reason}
		}
		events = append(events, event)
	}
	if before.silent { // the node is reachable again, so retry the reservations that are waiting for a node
		if err := c.Work.Enqueue(ctx, tx, extension.PlaceKind, extension.PlaceKey, time.Time{}); err != nil {
			return err
		}
	}
	return c.Events.Publish(ctx, tx, events...)
}

// markSilentNodes flags the nodes whose last report is too old, and deletes the health rows of removed nodes.
func markSilentNodes(ctx context.Context, run *extension.Run) error {
	return run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `
DELETE FROM mesh.node_health h WHERE NOT EXISTS (SELECT FROM mesh.nodes n WHERE n.name = h.node)`)
		if err != nil {
			return fmt.Errorf("delete health records for removed nodes: %w", err)
		}
		rows, err := tx.Query(ctx, `
UPDATE mesh.node_health SET silent = true, silent_since = mesh.mesh_now()
  WHERE NOT silent AND heard < mesh.mesh_now() - $1::interval RETURNING node`, api.SilentAfter)
		if err != nil {
			return fmt.Errorf("mark nodes that stopped reporting as silent: %w", err)
		}
		silent, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			return fmt.Errorf("mark nodes that stopped reporting as silent: %w", err)
		}
		// The scheduler moves modules off a node that has not reported for a while. But if most nodes stop
		// reporting, the control plane is probably at fault. In that case, reset silent_since so that nothing
		// is moved.
		_, err = tx.Exec(ctx, `
UPDATE mesh.node_health SET silent_since = mesh.mesh_now()
WHERE silent AND (SELECT 2 * count(*) FILTER (WHERE silent) > count(*) FROM mesh.node_health)`)
		if err != nil {
			return fmt.Errorf("delay rescheduling for nodes that have stopped reporting: %w", err)
		}
		for _, node := range silent {
			if err := run.Events.Publish(ctx, tx, extension.Event{Type: "node.silent", Subject: nodeEventSubject(node)}); err != nil {
				return err
			}
		}
		if len(silent) == 0 {
			return nil
		}
		return run.Work.Enqueue(ctx, tx, extension.PlaceKind, extension.PlaceKey, time.Time{})
	})
}
