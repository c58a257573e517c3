package appbackup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

// storedPoint is a row of mesh.restore_points.
type storedPoint struct {
	api.RestorePoint
	Member string `json:"member,omitempty"`
	Module string `json:"-"`
}

// directory returns the ID under which the nodes have the point. The leftovers that a run saves share its directory.
func (p storedPoint) directory() string {
	if !p.Leftover {
		return p.ID
	}
	id, _, _ := strings.Cut(p.ID, "-")
	return id
}

// hosts returns the nodes that have the point's parts.
func (p storedPoint) hosts() (nodes []string) {
	for _, part := range p.Parts {
		nodes = append(nodes, p.hostOf(part))
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func (p storedPoint) hostOf(part api.BackupPart) string {
	if part.Node == dbcluster.AllMembers {
		return p.Member
	}
	return part.Node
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
	parts := slices.DeleteFunc(p.PresentData(r.Module), func(part api.BackupPart) bool {
		return !r.replaces(part) || slices.Contains(p.Incomplete[r.Module], survey.DataKind(part))
	})
	if len(parts) == 0 {
		return
	}
	for i, part := range parts {
		parts[i].DatabasesOnly = r.replacesOnlyDatabasesIn(part)
	}
	swap := slices.IndexFunc(r.Plan, func(s step) bool { return s.Action == command.RestoreSwap.Name })
	r.Plan = slices.Insert(r.Plan, swap, r.pointSteps(parts, false)...)
	if stop := slices.IndexFunc(r.Plan, func(s step) bool { return s.Action == actionStop }); stop >= 0 {
		files := slices.DeleteFunc(parts, func(part api.BackupPart) bool { return !survey.IsFile(part) })
		r.Plan = slices.Insert(r.Plan, stop, r.pointSteps(files, true)...)
	}
}

// replaces reports whether the run overwrites a part. All files of a node count together, because they are from one instant.
func (r *run) replaces(part api.BackupPart) bool {
	if survey.IsFile(part) {
		return r.replacesFilesOn(part.Node)
	}
	return slices.ContainsFunc(r.Plan, func(s step) bool {
		return s.Action == command.RestoreSwap.Name && s.Node == part.Node &&
			slices.ContainsFunc(s.Parts, func(other api.BackupPart) bool { return other.String() == part.String() })
	})
}

// replacesOnlyDatabasesIn reports whether the run leaves the other files of a volume or path alone.
func (r *run) replacesOnlyDatabasesIn(part api.BackupPart) bool {
	isPartial := func(other api.BackupPart) bool { return other.DatabasesOnly && other.String() == part.String() }
	return slices.ContainsFunc(r.Plan, func(s step) bool {
		return s.Action == command.RestoreSwap.Name && s.Node == part.Node && slices.ContainsFunc(s.Parts, isPartial)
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
		if r.Plan[i].Point = point.directory(); s.Node == dbcluster.AllMembers {
			r.Plan[i].Member = point.Member
		}
	}
	return nil
}

// isLocal reports whether the run only writes or restores a point, and so needs no target.
func (r *run) isLocal() bool {
	stagesPoint := func(s step) bool { return s.Action == command.RestoreStage.Name && s.Point != "" }
	return r.Saving != nil || r.Version.Local || slices.ContainsFunc(r.Plan, stagesPoint)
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
	for _, point := range r.splitPoints(*cmp.Or(r.Saving, &restorepoint.Request{Reason: reason})) {
		point.Time, point.Expires = r.c.Clock.Now().UTC(), r.Started.Add(command.RestorePointLifetime).UTC()
		_, err := tx.Exec(ctx, `
INSERT INTO mesh.restore_points (id, module, point, member, expires_at) VALUES ($1, $2, $3, $4, $5)`, point.ID, r.Module, point, member, point.Expires)
		if err != nil {
			return fmt.Errorf("store the restore point of %s: %w", r.Module, err)
		}
		r.HasPoint = true
	}
	return nil
}

const withVersionFlag = " --with-version"

// splitPoints returns a point with the data that the module used, and one for each leftover, which a restore must not mix with
// that data. The first has the run's ID.
func (r *run) splitPoints(in restorepoint.Request) (points []api.RestorePoint) {
	add := func(parts []api.BackupPart, leftover bool, flags string) {
		id := r.ID
		if len(points) > 0 {
			id = fmt.Sprintf("%s-%d", r.ID, len(points))
		}
		points = append(points, api.RestorePoint{
			ID: id, Parts: parts, Reason: in.Reason, Routine: r.isRoutine() || r.isLocalBackup(), Leftover: leftover,
			Undo: "mesh backup restore " + r.Module + " " + id + flags,
		})
	}
	isLeftover := func(part api.BackupPart) bool { return survey.IndexOfPart(in.Leftovers, part) >= 0 }
	switch used := slices.DeleteFunc(slices.Clone(r.Saved), isLeftover); {
	case len(used) == 0 && in.HasVersion:
		add([]api.BackupPart{}, false, "")
	case len(used) == 0:
	case in.WithVersion, r.Version.Whole:
		add(used, false, withVersionFlag)
		points[0].WithVersion = true
	default:
		add(used, false, "")
	}
	for _, part := range r.Saved {
		switch {
		case !isLeftover(part):
		case survey.IsFile(part):
			add([]api.BackupPart{part}, true, "")
		default: // a provider creates a database only for a module that uses it
			add([]api.BackupPart{part}, true, " --provider "+dbcluster.Argument(part.Provider+"@"+part.Node))
		}
	}
	return points
}

// readPoints returns a module's restore points, newest first, but with those of ignored files last.
func readPoints(ctx context.Context, q extension.Queryer, module string) ([]storedPoint, error) {
	return queryPoints(ctx, q, `module = $1`, module)
}

func queryPoints(ctx context.Context, q extension.Queryer, condition string, arg any) ([]storedPoint, error) {
	return store.Rows(ctx, q, scanPoint, "list restore points", `
SELECT point, member, module FROM mesh.restore_points WHERE `+condition+` AND expires_at > mesh.mesh_now()
ORDER BY point->'ignored' IS NOT NULL, expires_at DESC, id`, arg)
}

func scanPoint(row pgx.CollectableRow) (point storedPoint, err error) {
	err = row.Scan(&point.RestorePoint, &point.Member, &point.Module)
	// Earlier releases have stored only the command.
	point.WithVersion = point.WithVersion || strings.HasSuffix(point.Undo, withVersionFlag)
	return point, err
}
