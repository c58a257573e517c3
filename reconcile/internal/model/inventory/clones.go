package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// cloneThreshold is how many times reports may switch back to an older broker connection before the node
// counts as cloned, meaning that two machines share its identity. A single machine can cause one or two such
// switches, because reports may arrive late after a reconnect.
const cloneThreshold = 3

// sessionTTL is how long the record of a host session (one broker connection) is kept after its last report.
const sessionTTL = 10 * time.Minute

// eventCloned is published when two machines report as the same node.
const eventCloned = "node.cloned"

// inheritedReturnsSQL counts a new session of the machine $4 as a return if another machine has reported since its last one.
// Closed internal ports admit one address for each node, so clones disconnect each other, and no session of theirs lasts.
// One machine may switch between addresses too, but it keeps its name and ID, and its sequence number rises.
const inheritedReturnsSQL = `coalesce((
  SELECT latest.returns + (latest.sequence >= $3::bigint OR latest.machine - 'session' - 'address' <> $4::jsonb - 'session' - 'address')::int
  FROM (SELECT * FROM mesh.speakers WHERE node = $1 ORDER BY heard_at DESC, id DESC LIMIT 1) latest
  WHERE latest.machine - 'session' <> $4::jsonb - 'session'
    AND EXISTS (SELECT FROM mesh.speakers WHERE node = $1 AND machine - 'session' = $4::jsonb - 'session')), 0)`

// recordHostSession records which broker connection (session) sent a node's report, to detect cloned
// machines. Reports from clones alternate between sessions.
//
// If isNewestReport is true, the caller must store the report regardless of its sequence number. The number
// can go backwards when a machine is restored from a snapshot.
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
INSERT INTO mesh.speakers AS s (node, session, sequence, machine, returns) VALUES ($1::text, $2, $3, $4::jsonb, `+inheritedReturnsSQL+`)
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
		// Delete the host sessions that have stopped reporting. A deleted session may have been the clone, so
		// also restart clone detection by resetting "returns" if only one machine remains. That column counts
		// how often a session has reported after a newer session did.
		_, err = tx.Exec(ctx, `
WITH gone AS (DELETE FROM mesh.speakers WHERE node = $1 AND heard_at < mesh.mesh_now() - $2::interval RETURNING session)
UPDATE mesh.speakers s SET returns = 0 WHERE node = $1 AND returns > 0
  AND EXISTS (SELECT FROM gone) AND NOT EXISTS (SELECT FROM gone WHERE gone.session = s.session)
  AND (SELECT count(DISTINCT machine - 'session') FROM mesh.speakers WHERE node = $1 AND session NOT IN (SELECT session FROM gone)) = 1`,
			report.Node, sessionTTL)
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

// clonesSQL is a subquery that detects several machines reporting as the same node. It yields a JSON array of
// those machines, or NULL if the node has no clones. The enclosing query must select from "mesh.nodes n".
var clonesSQL = fmt.Sprintf(`(SELECT jsonb_agg(machine || jsonb_build_object('heard', heard_at) ORDER BY id) FROM mesh.speakers
  WHERE node = n.name AND heard_at > mesh.mesh_now() - interval '%[1]f seconds'
  HAVING count(*) > 1 AND max(returns) >= %[2]d)`, api.SilentAfter.Seconds(), cloneThreshold)

// ClonesColumn returns [Clones] as a SQL expression, for use in a larger query. The expression detects
// machines that report under the same node name. The query must select from "mesh.nodes n".
func ClonesColumn() string { return clonesSQL }

// Clones detects several machines sending reports under the same node name. It returns those machines, or nil
// if there are fewer than two.
func Clones(ctx context.Context, q Queryer, node string) (machines []api.Machine, err error) {
	return store.Value[[]api.Machine](ctx, q, "check whether several machines are using the identity of node "+node,
		`SELECT `+clonesSQL+` FROM mesh.nodes n WHERE name = $1`, node)
}

// DescribeMachines formats the hostname, address and machine ID of each machine.
func DescribeMachines(machines []api.Machine) string {
	names := make([]string, 0, len(machines))
	for _, m := range machines {
		name := m.Hostname + " at " + m.Address
		if m.ID != "" {
			name += " (machine id " + m.ID + ")"
		}
		if !slices.Contains(names, name) { // a machine can have several sessions
			names = append(names, name)
		}
	}
	if len(names) == 1 && len(machines) > 1 {
		names = append(names, "a copy with the same name and address")
	}
	return strings.Join(names, " and ")
}
