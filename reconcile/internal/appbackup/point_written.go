package appbackup

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/copies"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// listWrittenPoints follows the restore points that a host writes when it must remove a container with data.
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
	mesh, err := inventory.MeshOf(ctx, tx, node)
	if err != nil {
		return err
	}
	if mesh.Environments[saved.Module].Preview {
		return eraseOnNodes(ctx, c, tx, command.ErasePointIn{Module: saved.Module, Point: saved.ID}, []string{node}, "the controller")
	}
	point := api.RestorePoint{
		DataBackup: api.DataBackup{ID: saved.ID, Time: saved.Time}, Reason: "files outside volumes", Expires: saved.Time.Add(command.RestorePointLifetime),
		Undo: "mesh backup restore " + saved.Module + " " + saved.ID,
	}
	for i, p := range saved.Paths {
		point.Parts = append(point.Parts, api.BackupPart{
			Kind: api.PartVolume, Name: written.VolumeName(path.Base(copies.Original(p.Resource)), p.RestoredAt()),
			Node: node, Snapshot: fmt.Sprint(written.SnapshotPrefix, i), Bytes: p.Bytes,
		})
	}
	_, err = tx.Exec(ctx, `INSERT INTO mesh.restore_points (id, module, point, member, expires_at) VALUES ($1, $2, $3, '', $4) ON CONFLICT DO NOTHING`,
		point.ID, saved.Module, point, point.Expires)
	if err != nil {
		return fmt.Errorf("store the restore point of %s: %w", saved.Module, err)
	}
	return nil
}

// discards reports whether a volume belongs to a path that is no longer kept.
func (p *planner) discards(module, volume string) bool {
	container, kept, ok := written.ParseVolumeName(volume)
	return ok && slices.Contains(p.mesh.PathRules[module], api.PathRule{Container: container, Path: kept})
}

// checkCanKeep refuses to restore a kept path that the container would not get.
func (p *planner) checkCanKeep(module, node string, part api.BackupPart) error {
	container, kept, ok := written.ParseVolumeName(part.Name)
	switch {
	case !ok:
	case slices.ContainsFunc(p.mesh.Nodes, func(n compose.Node) bool {
		return n.Name == node && !slices.Contains(n.Capabilities, schema.CapabilityWrittenFiles)
	}):
		return &api.Error{Code: api.CodeUnsupported, Message: "mesh-host on " + node + " is too old to keep " + kept, Remedy: "upgrade it: " + compose.UpgradeHost(node)}
	case p.discards(module, part.Name):
		return &api.Error{
			Code: api.CodeBlocked, Message: fmt.Sprintf("%s discards %s, so it would not see the restored files", module, kept),
			Remedy: fmt.Sprintf("first run mesh volume add %s/%s %s", module, container, compose.QuoteGrant(kept)),
		}
	}
	return nil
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
