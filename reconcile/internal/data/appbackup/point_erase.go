package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/schema"
)

func eraseByOperator(ctx context.Context, c *extension.MethodContext, in api.BackupEraseIn) (out api.BackupEraseOut, err error) {
	if err := moduledata.CheckNotHeld(ctx, c.Tx, in.Module); err != nil { // a restore or removal may depend on a point
		return out, err
	}
	points, err := readPoints(ctx, c.Tx, in.Module)
	if err != nil {
		return out, err
	}
	missing := &api.Error{Code: api.CodeNotFound, Message: in.Module + " has no restore point", Remedy: "mesh backup ls " + in.Module}
	if in.Point != "" {
		i := slices.IndexFunc(points, func(point storedPoint) bool { return point.ID == in.Point })
		if i < 0 {
			missing.Message += fmt.Sprintf(" %.70s", in.Point)
			return out, missing
		}
		directory := points[i].directory()
		points = slices.DeleteFunc(points, func(point storedPoint) bool { return point.directory() != directory })
	}
	if len(points) == 0 {
		return out, missing
	}
	unreachable, err := nodehealth.Unreachable(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	var hosts []string
	for _, point := range points {
		out.Points, hosts = append(out.Points, point.RestorePoint), append(hosts, point.hosts()...)
	}
	out.Unreachable = slices.DeleteFunc(unreachable, func(node string) bool { return !slices.Contains(hosts, node) })
	if in.DryRun {
		return out, nil
	}
	return out, erasePoints(ctx, c.Context, c.Tx, in.Module, points, c.Caller.Name)
}

// Erase implements [restorepoint.Service].
func (Points) Erase(ctx context.Context, c *extension.Context, tx pgx.Tx, module, by string) error {
	points, err := readPoints(ctx, tx, module)
	if err != nil {
		return err
	}
	return erasePoints(ctx, c, tx, module, points, by)
}

// SetTenant implements [restorepoint.Service]. The points of an earlier module of that name keep their tenant.
func (Points) SetTenant(ctx context.Context, tx pgx.Tx, module, tenant string) error {
	return store.Exec(ctx, tx, "record the tenant of the restore points of "+module,
		`UPDATE mesh.restore_points SET tenant = $2 WHERE module = $1 AND tenant IS NULL`, module, tenant)
}

// EraseTenant implements [restorepoint.Service].
func (Points) EraseTenant(ctx context.Context, c *extension.Context, tx pgx.Tx, tenant, by string) error {
	points, err := queryPoints(ctx, tx, `tenant = $1`, tenant)
	if err != nil {
		return err
	}
	for _, point := range points {
		if err := erasePoints(ctx, c, tx, point.Module, []storedPoint{point}, by); err != nil {
			return err
		}
	}
	return nil
}

func erasePoints(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, points []storedPoint, by string) error {
	if err := deletePoints(ctx, c, tx, module, points, by); err != nil {
		return err
	}
	return eraseVersions(ctx, tx, module)
}

// deletePoints leaves the versions to expire, because a removal may have recorded one for a point that is not written yet.
func deletePoints(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, points []storedPoint, by string) error {
	var ids []string
	for _, point := range points {
		if err := eraseOnNodes(ctx, c, tx, command.ErasePointIn{Module: module, Point: point.directory()}, point.hosts(), by); err != nil {
			return err
		}
		ids = append(ids, point.ID)
	}
	return store.Exec(ctx, tx, "delete the restore points of "+module, `DELETE FROM mesh.restore_points WHERE id = ANY($1)`, ids)
}

// expirePoints deletes the points that have expired, after the hours in which a restore from one can finish. A host deletes
// their files by itself, but drops their kept databases only when it runs a command.
func expirePoints(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	points, err := store.Rows(ctx, tx, scanPoint, "delete expired restore points",
		`DELETE FROM mesh.restore_points WHERE expires_at <= mesh.mesh_now() - interval '6 hours' RETURNING point, member, module`)
	if err != nil {
		return err
	}
	for _, point := range points {
		if point.Routine {
			continue
		}
		in := command.ErasePointIn{Module: point.Module, Point: point.directory()}
		if err := eraseOnNodes(ctx, c, tx, in, point.hosts(), "the controller"); err != nil {
			return err
		}
	}
	return nil
}

// eraseOnNodes does not wait. The command stays valid until the host would delete the point by itself.
func eraseOnNodes(ctx context.Context, c *extension.Context, tx pgx.Tx, in command.ErasePointIn, hosts []string, by string) error {
	existing, err := inventory.NodeNames(ctx, tx)
	if err != nil {
		return err
	}
	for _, node := range hosts {
		if !slices.Contains(existing, node) {
			continue
		}
		_, err := c.Commands.Enqueue(ctx, tx, extension.Command{
			Node: node, Kind: command.ErasePoint.Name, Payload: in, By: by, NotAfter: c.Clock.Now().Add(command.RestorePointLifetime),
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// forgetReportedEvictions unlists the points that a node's disk guard has deleted.
func forgetReportedEvictions(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	status, _ := pressure.FromInventory(report.Inventory)
	return forgetEvicted(ctx, c, tx, report.Node, status.EvictedPoints)
}

// forgetEvicted unlists the points that a node has evicted, and deletes their parts on other nodes. A node can thus remove only
// routine points of which it had a part.
func forgetEvicted(ctx context.Context, c *extension.Context, tx pgx.Tx, node string, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	points, err := queryPoints(ctx, tx, `id = ANY($1)`, ids)
	if err != nil {
		return err
	}
	for _, point := range points {
		if !point.Routine || !slices.Contains(point.hosts(), node) {
			continue
		}
		if err := deletePoints(ctx, c, tx, point.Module, []storedPoint{point}, "the controller"); err != nil {
			return err
		}
	}
	return nil
}
