package appbackup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/dbcluster"
)

// storedPoint is a row of mesh.restore_points.
type storedPoint struct {
	api.RestorePoint
	Member string `json:"member,omitempty"`
}

// pointSteps returns the steps that write the run's restore point. They need no target.
func (r *run) pointSteps(parts []api.BackupPart, precopy bool) []step {
	steps := stepPerNode(command.BackupSave, inPlace(parts))
	for i := range steps {
		steps[i].Point, steps[i].Precopy = r.ID, precopy
	}
	return steps
}

func (s step) writesPoint() bool { return s.Action == command.BackupSave.Name && s.Point != "" }

// addRestorePoint makes a restore save the data that it replaces, once the module has stopped. Data that the module leaves on
// another node needs no copy, and incomplete data deserves none.
func (p *planner) addRestorePoint(r *run) {
	parts := slices.DeleteFunc(p.presentData(r.Module), func(part api.BackupPart) bool {
		return !r.replaces(part) || slices.Contains(p.incomplete[r.Module], dataKind(part))
	})
	if len(parts) == 0 {
		return
	}
	for _, node := range p.mesh.Nodes {
		involved := slices.ContainsFunc(parts, func(part api.BackupPart) bool {
			return part.Node == node.Name || (part.Node == dbcluster.AllMembers && slices.Contains(p.assigned[dbcluster.Module], node.Name))
		})
		if involved && !slices.Contains(node.Capabilities, command.CapabilityRestorePoints) {
			r.Notes = append(r.Notes, fmt.Sprintf("the restore cannot be undone, because mesh-host on %s is too old; %s upgrades it", node.Name, compose.UpgradeHost(node.Name)))
			return
		}
	}
	swap := slices.IndexFunc(r.Plan, func(s step) bool { return s.Action == command.RestoreSwap.Name })
	r.Plan = slices.Insert(r.Plan, swap, r.pointSteps(parts, false)...)
	if stop := slices.IndexFunc(r.Plan, func(s step) bool { return s.Action == actionStop }); stop >= 0 {
		files := slices.DeleteFunc(parts, func(part api.BackupPart) bool { return !isFile(part) })
		r.Plan = slices.Insert(r.Plan, stop, r.pointSteps(files, true)...)
	}
}

// presentData adds to a module's deployed data the volumes that it would mount on nodes where it is not deployed.
func (p *planner) presentData(module string) []api.BackupPart {
	parts := p.deployedData(module)
	for _, v := range p.volumes[module] {
		part := api.BackupPart{Kind: api.PartVolume, Name: v.Name, Node: v.Node}
		if _, deployed := p.deployed[module][v.Node]; !deployed && p.checkMounted(module, v.Node, part) == nil {
			parts = append(parts, part)
		}
	}
	return parts
}

// replaces reports whether the run overwrites a part. All files of a node count together, because they are from one instant.
func (r *run) replaces(part api.BackupPart) bool {
	if isFile(part) {
		return r.replacesFilesOn(part.Node)
	}
	return slices.ContainsFunc(r.Plan, func(s step) bool {
		return s.Action == command.RestoreSwap.Name && s.Node == part.Node &&
			slices.ContainsFunc(s.Parts, func(other api.BackupPart) bool { return other.String() == part.String() })
	})
}

// stageFrom makes a restore read a point, which works only where it was written.
func (r *run) stageFrom(point storedPoint) error {
	for i, s := range r.Plan {
		if s.Action != command.RestoreStage.Name {
			continue
		}
		for _, part := range s.Parts {
			if part.Node != s.Node {
				return &api.Error{
					Code: api.CodeBlocked, Message: fmt.Sprintf("restore point %s has the %s on %s, and cannot be restored on %s", point.ID, part, part.Node, s.Node),
					Remedy: "choose that node with --to or --provider, and use mesh move afterwards",
				}
			}
		}
		if r.Plan[i].Point = point.ID; s.Node == dbcluster.AllMembers {
			r.Plan[i].Member = point.Member
		}
	}
	return nil
}

// isLocal reports whether the run restores a point, and so needs no target.
func (r *run) isLocal() bool {
	return slices.ContainsFunc(r.Plan, func(s step) bool { return s.Action == command.RestoreStage.Name && s.Point != "" })
}

// recordPoint lists the run's restore point once its last step is done.
func (r runner) recordPoint(ctx context.Context, tx pgx.Tx, reason string) error {
	var member string
	for _, s := range r.Plan {
		if s.writesPoint() && s.State == "" {
			return nil
		}
		if s.writesPoint() {
			member = cmp.Or(s.Member, member)
		}
	}
	if len(r.Saved) == 0 {
		return nil
	}
	point := api.RestorePoint{
		DataBackup: api.DataBackup{ID: r.ID, Time: r.c.Clock.Now().UTC(), Parts: r.Saved},
		Reason:     reason, Expires: r.Started.Add(command.RestorePointLifetime).UTC(),
	}
	_, err := tx.Exec(ctx, `
WITH expired AS (DELETE FROM mesh.restore_points WHERE expires_at <= mesh.mesh_now())
INSERT INTO mesh.restore_points (id, module, point, member, expires_at) VALUES ($1, $2, $3, $4, $5)`, r.ID, r.Module, point, member, point.Expires)
	if err != nil {
		return fmt.Errorf("store the restore point of %s: %w", r.Module, err)
	}
	r.HasPoint = true
	return nil
}

// readPoints returns a module's restore points, newest first.
func readPoints(ctx context.Context, q extension.Queryer, module string) ([]storedPoint, error) {
	rows, err := q.Query(ctx, `SELECT point, member FROM mesh.restore_points WHERE module = $1 AND expires_at > mesh.mesh_now() ORDER BY expires_at DESC`, module)
	if err != nil {
		return nil, fmt.Errorf("list the restore points of %s: %w", module, err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (point storedPoint, err error) {
		err = row.Scan(&point.RestorePoint, &point.Member)
		return point, err
	})
}
