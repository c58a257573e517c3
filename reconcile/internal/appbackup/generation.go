package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// recordedPlace returns where the controller has a module's databases and, if withFiles is set, its replicas.
func recordedPlace(mesh compose.Mesh, module string, withFiles bool) datageneration.Record {
	place := datageneration.Record{Module: module}
	for _, d := range mesh.Databases[module] {
		place.Databases = append(place.Databases, datageneration.Database{Provision: d.Provision, Provider: d.Location(), Name: d.Name})
	}
	for _, a := range mesh.Assignments {
		if a.Module == module && withFiles {
			place.Nodes = append(place.Nodes, a.Node)
		}
	}
	return place
}

// markComplete records that a module's incomplete data is now in place.
func markComplete(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	if changed, err := moduledata.SetIncomplete(ctx, tx, module, false); err != nil || !changed {
		return err
	}
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return err
	}
	return raiseGeneration(ctx, c, tx, recordedPlace(p.mesh, module, p.hasFiles(module)))
}

func raiseGeneration(ctx context.Context, c *extension.Context, tx pgx.Tx, place datageneration.Record) error {
	err := moduledata.Raise(ctx, tx, place.Module, c.Clock.Now(), func(r *datageneration.Record) { r.Databases, r.Nodes = place.Databases, place.Nodes })
	if err != nil {
		return err
	}
	return inventory.InvalidateDatabaseUsers(ctx, c, tx, place.Module)
}
