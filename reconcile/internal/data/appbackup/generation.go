package appbackup

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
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

// replacedKinds returns the kinds of data that the run replaces.
func (r *run) replacedKinds() (kinds []string) {
	for _, s := range r.Plan {
		for _, part := range s.Parts {
			if s.Action == command.RestoreSwap.Name {
				kinds = append(kinds, survey.DataKind(part))
			}
		}
	}
	return kinds
}

// markArrived records that the run's data is in place.
func (r runner) markArrived(ctx context.Context, tx pgx.Tx) error {
	incomplete, err := moduledata.ReadIncomplete(ctx, tx)
	if err != nil {
		return err
	}
	if len(incomplete[r.Module]) == 0 || r.replacesUnusedVolume() {
		return nil
	}
	return setMissing(ctx, r.c, tx, r.Module, without(incomplete[r.Module], r.replacedKinds()))
}

// declareOrigin keeps a mesh that is recovered during the undo of a move from adopting the new place.
func (r runner) declareOrigin(ctx context.Context, tx pgx.Tx, origin datageneration.Record) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return err
	}
	origin.Abandoned = without(recordedPlace(p.Mesh, r.Module, false).Databases, origin.Databases)
	return raiseGeneration(ctx, r.c, tx, origin)
}

// runningIncompleteSQL selects the modules that count as incomplete although they have been started. A controller that was
// rolled back does not clear the record.
const runningIncompleteSQL = `
SELECT module FROM mesh.data_generations WHERE missing <> '{}' EXCEPT SELECT module FROM mesh.stopped_modules EXCEPT SELECT module FROM mesh.module_holds`

func completeRunningModules(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	var modules []string
	if err := tx.QueryRow(ctx, `SELECT ARRAY(`+runningIncompleteSQL+`)`).Scan(&modules); err != nil {
		return fmt.Errorf("list the running modules whose data counts as incomplete: %w", err)
	}
	for _, module := range modules {
		if err := setMissing(ctx, c, tx, module, nil); err != nil {
			return err
		}
	}
	return nil
}

// setMissing records which of a module's data is incomplete. When the last of it has arrived, it raises the generation.
func setMissing(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, missing []string) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	if completed, err := moduledata.SetMissing(ctx, tx, module, missing); err != nil || !completed {
		return err
	}
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return err
	}
	return raiseGeneration(ctx, c, tx, recordedPlace(p.Mesh, module, p.HasFiles(module)))
}

func raiseGeneration(ctx context.Context, c *extension.Context, tx pgx.Tx, place datageneration.Record) error {
	err := moduledata.Raise(ctx, tx, place.Module, c.Clock.Now(), func(r *datageneration.Record) {
		r.Databases = place.Databases
		r.Nodes = place.Nodes
		r.Abandoned = place.Abandoned
	})
	if err != nil {
		return err
	}
	return inventory.InvalidateDatabaseUsers(ctx, c, tx, place.Module)
}
