// Package drift is the extension that periodically checks whether each node matches its last pushed
// declaration. It finds pushes that failed or were never applied. It also finds drift that keeps returning
// after the host repairs it.
package drift

import (
	"context"
	"embed"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrations embed.FS

// applyGracePeriod is how long a push may stay unapplied before it counts as drift.
const applyGracePeriod = 15 * time.Minute

// New returns the fleet extension, which checks the nodes for drift at the given interval. Zero means 15
// minutes.
func New(interval time.Duration) extension.Extension {
	if interval == 0 {
		interval = 15 * time.Minute
	}
	return extension.Extension{
		Name:       "fleet",
		Requires:   []string{"inventory", "delivery"},
		Migrations: extension.Migrations(migrations, "fleet"),
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{extension.Handle(api.FleetDrift, extension.Options{}, func(
				ctx context.Context, c *extension.MethodContext, _ api.None,
			) (api.FleetDriftOut, error) {
				drift, err := readDrift(ctx, c.Tx)
				return api.FleetDriftOut{Nodes: drift}, err
			})}
		},
		Reconcilers: []extension.Reconciler{{
			Name: "fleet.drift", ShardBy: extension.ShardNone, Run: detectDrift, Periodic: []extension.Periodic{{Key: "all", Every: interval}},
		}},
		SelfCheck: func(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
			err = c.Transact(ctx, func(tx pgx.Tx) error {
				drift, err := readDrift(ctx, tx)
				if err != nil {
					return err
				}
				for _, d := range drift {
					findings = append(findings, api.Finding{
						Check: "fleet.drift", Severity: extension.SeverityWarning,
						Message: "node " + d.Node + " has drifted: " + d.What, Fix: "mesh node show " + d.Node,
					})
				}
				return nil
			})
			return findings, err
		},
	}
}

func readDrift(ctx context.Context, tx pgx.Tx) ([]api.Drift, error) {
	rows, err := tx.Query(ctx, `SELECT node, what, since FROM mesh.fleet_drift ORDER BY node`)
	if err != nil {
		return nil, fmt.Errorf("list nodes that have drifted from their declarations: %w", err)
	}
	drift, err := pgx.CollectRows(rows, pgx.RowToStructByPos[api.Drift])
	if err != nil {
		return nil, fmt.Errorf("list nodes that have drifted from their declarations: %w", err)
	}
	return drift, nil
}

// detectDrift checks every node for drift, and publishes an event for each node whose drift status has
// changed since the last check.
func detectDrift(ctx context.Context, run *extension.Run, _ string) (string, error) {
	list, err := api.NodeList.Do(ctx, run.API, api.None{})
	if err != nil {
		return "", err
	}
	found := map[string]string{}
	for _, node := range list.Nodes {
		if description := describeDrift(node, run.Clock.Now()); description != "" {
			found[node.Name] = description
		}
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error { return recordDrift(ctx, run, tx, found) })
}

// describeDrift describes how a node differs from its last pushed declaration, or returns "". Unpushed
// changes are not drift.
func describeDrift(node api.Node, now time.Time) string {
	switch {
	case api.ApplyFailed(node.State):
		return fmt.Sprintf("generation %d is %s: %s", node.Pushed, node.State, node.Cause)
	case node.Applied < node.Pushed && now.Sub(node.PushedAt) > applyGracePeriod:
		return fmt.Sprintf("generation %d was pushed, but generation %d is running", node.Pushed, node.Applied)
	}
	return strings.Join(node.Drift, "; ")
}

func recordDrift(ctx context.Context, run *extension.Run, tx pgx.Tx, driftByNode map[string]string) error {
	before, err := readDrift(ctx, tx)
	if err != nil {
		return err
	}
	for _, d := range before {
		if _, still := driftByNode[d.Node]; still {
			continue
		}
		if _, err := tx.Exec(ctx, `DELETE FROM mesh.fleet_drift WHERE node = $1`, d.Node); err != nil {
			return fmt.Errorf("delete the drift record for node %s: %w", d.Node, err)
		}
		if err := run.Events.Publish(ctx, tx, extension.Event{Type: "node.settled", Subject: extension.Resource{Type: "node", ID: d.Node}}); err != nil {
			return err
		}
	}
	for _, node := range slices.Sorted(maps.Keys(driftByNode)) {
		changed, err := tx.Exec(ctx, `
INSERT INTO mesh.fleet_drift AS f (node, what) VALUES ($1, left($2, 2000)) ON CONFLICT (node) DO UPDATE SET what = excluded.what
  WHERE f.what <> excluded.what`, node, driftByNode[node])
		if err != nil {
			return fmt.Errorf("record drift on node %s: %w", node, err)
		}
		if changed.RowsAffected() == 0 {
			continue
		}
		err = run.Events.Publish(ctx, tx, extension.Event{
			Type: "node.drifted", Subject: extension.Resource{Type: "node", ID: node}, Data: map[string]string{"what": driftByNode[node]},
		})
		if err != nil {
			return err
		}
	}
	return nil
}
