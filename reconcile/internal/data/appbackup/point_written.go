package appbackup

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// listWrittenPoints follows the restore points that a host writes when it removes a container.
func listWrittenPoints(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	var ids, added []string
	points := slices.DeleteFunc(written.ReportOf(report).Points, func(p written.Point) bool { return p.ID == "" || len(p.Paths) == 0 })
	for _, point := range points {
		ids = append(ids, point.ID)
	}
	if len(ids) == 0 {
		return nil
	}
	err := tx.QueryRow(ctx, `
WITH evicted AS (DELETE FROM mesh.reported_points WHERE node = $1 AND id <> ALL($2) RETURNING id),
  unlisted AS (DELETE FROM mesh.restore_points WHERE id IN (SELECT id FROM evicted)),
  added AS (
    INSERT INTO mesh.reported_points SELECT id, $1 FROM unnest($2::text[]) id WHERE id NOT IN (SELECT id FROM mesh.restore_points)
    ON CONFLICT DO NOTHING RETURNING id)
SELECT ARRAY(SELECT id FROM added)`, report.Node, ids).Scan(&added)
	if err != nil {
		return fmt.Errorf("update the restore points of node %s: %w", report.Node, err)
	}
	for _, point := range points {
		if !slices.Contains(added, point.ID) {
			continue
		}
		if err := addWrittenPoint(ctx, c, tx, report.Node, point); err != nil {
			return err
		}
	}
	return nil
}

// addWrittenPoint lists the files as the volumes of kept paths, so an ordinary restore both returns and keeps them.
func addWrittenPoint(ctx context.Context, c *extension.Context, tx pgx.Tx, node string, saved written.Point) error {
	isPreview, err := inventory.IsPreview(ctx, tx, saved.Module)
	if err != nil {
		return err
	}
	if isPreview {
		return eraseOnNodes(ctx, c, tx, command.ErasePointIn{Module: saved.Module, Point: saved.ID}, []string{node}, "the controller")
	}
	point := api.RestorePoint{
		ID: saved.ID, Time: saved.Time, Reason: saved.Reason(), Expires: saved.Time.Add(command.RestorePointLifetime),
		Undo: "mesh backup restore " + saved.Module + " " + saved.ID, Ignored: saved.Ignored || saved.IsStartupFile(),
	}
	for i, p := range saved.Paths {
		point.Parts = append(point.Parts, api.BackupPart{
			Kind: api.PartVolume, Name: written.VolumeName(path.Base(copies.Original(p.Resource)), p.RestoredAt()),
			Node: node, Snapshot: fmt.Sprint(written.SnapshotPrefix, i), Bytes: p.Bytes,
		})
	}
	return store.Exec(ctx, tx, "store the restore point of "+saved.Module,
		`INSERT INTO mesh.restore_points (id, module, point, member, expires_at) VALUES ($1, $2, $3, '', $4) ON CONFLICT DO NOTHING`,
		point.ID, saved.Module, point, point.Expires)
}

// checkUnsavedFiles reports the containers that hosts retain, because their files did not fit in a restore point.
func checkUnsavedFiles(ctx context.Context, q extension.Queryer) (findings []api.Finding, _ error) {
	unsaved, err := inventory.UnsavedPoints(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, node := range slices.Sorted(maps.Keys(unsaved)) {
		for _, point := range unsaved[node] {
			message, remedy := point.DescribeUnsaved(node)
			findings = append(findings, api.Finding{Check: "backup.unsaved", Severity: extension.SeverityWarning, Message: message, Fix: remedy})
		}
	}
	return findings, nil
}

// keepRestoredPaths adds the rules that a removed module, a copy or a point of written files lacks. Jobs and new replicas need them.
func (r runner) keepRestoredPaths(ctx context.Context, tx pgx.Tx) error {
	for _, s := range r.Plan {
		if r.Kind != api.RunRestore || s.Action != command.RestoreSwap.Name {
			continue
		}
		for _, part := range s.Parts {
			if err := inventory.KeepPathOfVolume(ctx, r.c, tx, r.Module, part.Name); err != nil {
				return err
			}
		}
	}
	return nil
}
