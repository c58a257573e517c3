package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

var errUnknownNode = errors.New("the mesh has no such node")

// Report stores a node's status report if it is newer than the stored one, judged by epoch and sequence
// number. The first report on a new broker connection always counts as newer.
//
// If the node's platform, schema version, protocol or capabilities changed, Report also updates the node and recomputes
// its declaration.
func Report(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	if report.Protocol() == 0 {
		report = separateOutput(report)
	}
	var platform string
	var schemaVersion int
	var protocol *int
	var capabilities []string
	err := tx.QueryRow(ctx, `SELECT platform, schema, protocol, capabilities FROM mesh.nodes WHERE name = $1 FOR NO KEY UPDATE`, report.Node).
		Scan(&platform, &schemaVersion, &protocol, &capabilities)
	if errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("store report from node %s: %w", report.Node, errUnknownNode)
	}
	if err != nil {
		return fmt.Errorf("lock the database row of node %s to store its report: %w", report.Node, err)
	}
	fresh, err := recordHostSession(ctx, c, tx, report)
	if err != nil {
		return err
	}
	const isSteady = `excluded.clock_offset - r.clock_offset BETWEEN interval '-2 seconds' AND interval '2 seconds'`
	stored, err := tx.Exec(ctx, `
INSERT INTO mesh.reports AS r (node, epoch, sequence, seen, applied, applied_hash, outcome, cause, body, applied_at, clock_offset, clock_offset_since)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, CASE WHEN $5::bigint > 0 THEN mesh.mesh_now() END, $11::timestamptz - mesh.mesh_now(), mesh.mesh_now())
ON CONFLICT (node) DO UPDATE SET epoch = excluded.epoch, sequence = excluded.sequence, seen = excluded.seen,
  applied = excluded.applied, applied_hash = excluded.applied_hash, outcome = excluded.outcome,
  cause = excluded.cause, body = excluded.body, received_at = excluded.received_at,
  applied_at = CASE WHEN (r.epoch, r.applied) = (excluded.epoch, excluded.applied) THEN r.applied_at ELSE excluded.applied_at END,
  clock_offset = CASE WHEN `+isSteady+` THEN r.clock_offset ELSE excluded.clock_offset END,
  clock_offset_since = CASE WHEN `+isSteady+` THEN r.clock_offset_since ELSE excluded.clock_offset_since END
WHERE $10 OR (r.epoch, r.sequence) < (excluded.epoch, excluded.sequence)`,
		report.Node, report.Epoch, report.Sequence, report.Seen, report.Applied, report.AppliedHash,
		report.Outcome, report.Cause, report, fresh, report.Agent.Clock)
	if err != nil {
		return fmt.Errorf("store report of node %s: %w", report.Node, err)
	}
	if stored.RowsAffected() == 0 {
		return nil // stale or duplicate
	}
	reported := slices.Clone(report.Capabilities)
	slices.Sort(reported)
	reported = slices.Compact(reported)
	protocolChanged := protocol == nil || *protocol != report.Protocol()
	if protocolChanged || platform != report.Agent.Platform || schemaVersion != report.Agent.Schema || !slices.Equal(reported, capabilities) {
		if reported == nil {
			reported = []string{}
		}
		_, err := tx.Exec(ctx, `UPDATE mesh.nodes SET platform = $2, schema = $3, capabilities = $4, protocol = $5 WHERE name = $1`,
			report.Node, report.Agent.Platform, report.Agent.Schema, reported, report.Protocol())
		if err != nil {
			return fmt.Errorf("update capabilities of node %s: %w", report.Node, err)
		}
		if slices.Contains(reported, schema.CapabilityTunnel) != slices.Contains(capabilities, schema.CapabilityTunnel) {
			// Gaining or losing tunnel support changes the node's private address, which other nodes' declarations contain.
			err = scheduleRecomposeOfNodeAndConsumers(ctx, c, tx, report.Node)
		} else {
			err = c.Desired.Invalidate(ctx, tx, report.Node)
		}
		if err != nil {
			return err
		}
	}
	if isOutdated(protocol) && protocolChanged { // the scheduler has avoided the node
		if err := enqueuePlacement(ctx, c, tx); err != nil {
			return err
		}
	}
	return c.HandleReport(ctx, tx, report)
}
