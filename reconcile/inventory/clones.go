package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// cloneThreshold is used to detect two machines that report as the same node. Once a host has reconnected to
// the broker, reports from its older connection should stop. One or two may simply arrive late, but if the
// older connection reappears this many times, the node counts as cloned.
const cloneThreshold = 3

// sessionTTL is how long the record of a host session (one broker connection) is kept after its last report.
const sessionTTL = 10 * time.Minute

// eventCloned is published when two machines report as the same node.
const eventCloned = "node.cloned"

// recordHostSession records which broker connection (session) sent a node's report. If a node's reports
// alternate between sessions, its machine has been cloned. When isNewestReport is true, the caller must store
// the report even if it has a lower sequence number than the stored one. That happens after a machine is
// restored from a snapshot.
func recordHostSession(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) (isNewestReport bool, err error) {
	var machine schema.Machine
	if json.Unmarshal(report.Inventory[schema.InventoryMachine], &machine) != nil || machine.Session == "" {
		return false, nil //nolint:nilerr // older hosts do not report a session
	}
	var known, alone, last bool
	err = tx.QueryRow(ctx, `
SELECT coalesce(bool_or(session = $2), false), count(*) = 1,
  coalesce((array_agg(session ORDER BY heard_at DESC, id DESC))[1] = $2, false)
FROM mesh.speakers WHERE node = $1`, report.Node, machine.Session).Scan(&known, &alone, &last)
	if err != nil {
		return false, fmt.Errorf("read host sessions of node %s: %w", report.Node, err)
	}
	if known && alone {
		return false, nil // only one host session reports for this node, so skip the database write
	}
	var returns int
	rows, err := tx.Query(ctx, `
INSERT INTO mesh.speakers AS s (node, session, sequence, machine) VALUES ($1, $2, $3, $4)
ON CONFLICT (node, session) DO UPDATE SET sequence = excluded.sequence, machine = excluded.machine, heard_at = excluded.heard_at,
  returns = s.returns + (EXISTS (SELECT FROM mesh.speakers l WHERE l.node = s.node AND l.id > s.id AND l.heard_at > s.heard_at))::int
WHERE s.sequence < excluded.sequence RETURNING returns`, report.Node, machine.Session, report.Sequence, machine)
	if err == nil {
		returns, err = pgx.CollectOneRow(rows, pgx.RowTo[int])
	}
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil // stale or duplicate report
	}
	if err == nil {
		// Delete the host sessions that have stopped reporting. If one of them was a clone, the node should
		// no longer count as cloned. So also reset the remaining sessions' "returns" counters. A counter
		// increases when its session reports after a newer session has reported, which is how clones are
		// detected.
		_, err = tx.Exec(ctx, `
WITH gone AS (DELETE FROM mesh.speakers WHERE node = $1 AND heard_at < mesh.mesh_now() - $2::interval RETURNING session)
UPDATE mesh.speakers s SET returns = 0 WHERE node = $1 AND returns > 0
  AND EXISTS (SELECT FROM gone) AND NOT EXISTS (SELECT FROM gone WHERE gone.session = s.session)`, report.Node, sessionTTL)
	}
	if err == nil && returns == cloneThreshold && !last {
		err = publishEventIfNodeIsCloned(ctx, c, tx, report.Node)
	}
	if err != nil {
		return false, fmt.Errorf("record which broker connection sent the report of node %s: %w", report.Node, err)
	}
	return !known || last, nil
}

func publishEventIfNodeIsCloned(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	machines, err := Clones(ctx, tx, node)
	if err != nil || machines == nil {
		return err
	}
	c.Log.Warn("multiple machines report as the same node", "node", node, "machines", DescribeMachines(machines))
	return c.Events.Publish(ctx, tx, extension.Event{Type: eventCloned, Subject: extension.Resource{Type: "node", ID: node}, Data: machines})
}

// clonesSQL is a subquery for use with mesh.nodes aliased as n. It yields a JSON array of the machines
// reporting as that node, or NULL unless there are several.
var clonesSQL = fmt.Sprintf(`(SELECT jsonb_agg(machine || jsonb_build_object('heard', heard_at) ORDER BY id) FROM mesh.speakers
  WHERE node = n.name AND heard_at > mesh.mesh_now() - interval '%[1]f seconds'
  HAVING count(*) > 1 AND max(returns) >= %[2]d)`, api.SilentAfter.Seconds(), cloneThreshold)

// ClonesColumn returns the SQL expression behind [Clones], which finds several machines reporting as the same
// node. The enclosing query must select from "mesh.nodes n".
func ClonesColumn() string { return clonesSQL }

// Clones returns the machines that currently report under the node's name, if there are two or more.
// Otherwise it returns nil.
func Clones(ctx context.Context, q Queryer, node string) (machines []api.Machine, err error) {
	if err := q.QueryRow(ctx, `SELECT `+clonesSQL+` FROM mesh.nodes n WHERE name = $1`, node).Scan(&machines); err != nil {
		return nil, fmt.Errorf("check whether several machines report as node %s: %w", node, err)
	}
	return machines, nil
}

// DescribeMachines formats the hostname, address and machine ID of each machine.
func DescribeMachines(machines []api.Machine) string {
	names := make([]string, 0, len(machines))
	for _, m := range machines {
		name := m.Hostname + " at " + m.Address
		if m.ID != "" {
			name += " (machine id " + m.ID + ")"
		}
		names = append(names, name)
	}
	return strings.Join(names, " and ")
}
