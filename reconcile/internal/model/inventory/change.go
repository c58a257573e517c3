package inventory

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// ChangeAssignments removes and adds assignments as one change, and returns notes for the operator. Only the
// final state is validated, so a module can replace another that claims the same port. An upsert replaces the
// assignment's settings and bindings; it does not merge them.
//
// If devices such as GPUs must be allocated, the modules' dependencies are assigned immediately. Otherwise
// they are assigned when the nodes' declarations are computed.
func ChangeAssignments(ctx context.Context, c *extension.Context, tx pgx.Tx, upserts []api.Assignment, removals []api.UnassignIn) ([]string, error) {
	notes, err := storeAssignmentChanges(ctx, c, tx, upserts, removals)
	if err != nil || len(upserts) == 0 {
		return notes, err
	}
	return notes, unmetDeviceClaimsError(allocateDevicesForAssignments(ctx, c, tx, upserts))
}

// storeAssignmentChanges is like [ChangeAssignments] but does not allocate the devices that the modules
// claim.
func storeAssignmentChanges(
	ctx context.Context, c *extension.Context, tx pgx.Tx, upserts []api.Assignment, removals []api.UnassignIn,
) ([]string, error) {
	var modules []string
	for _, a := range upserts {
		modules = append(modules, a.Module)
	}
	for _, a := range removals {
		modules = append(modules, a.Module)
	}
	if err := lockModules(ctx, c, tx, modules...); err != nil {
		return nil, err
	}
	for _, a := range removals {
		if err := deleteAssignment(ctx, c, tx, a); err != nil {
			return nil, err
		}
	}
	for _, a := range upserts {
		if err := checkNotCordoned(ctx, tx, a.Module, a.Node); err != nil {
			return nil, err
		}
		if c.Capacity != nil {
			if err := c.Capacity.Admit(ctx, tx, a.Module, a.Node, nil); err != nil {
				return nil, err
			}
		}
		if err := PutAssignment(ctx, tx, a); err != nil {
			return nil, err
		}
	}
	dropped, err := removeUnusedDependencies(ctx, c, tx)
	if err != nil {
		return nil, err
	}
	var notes []string
	for _, name := range dropped {
		notes = append(notes, name+" is also removed: it was added as a dependency and nothing needs it any more")
	}
	mesh, err := Mesh(ctx, tx)
	if err != nil {
		return nil, err
	}
	putNotes, err := validateNewAssignments(ctx, tx, mesh, upserts)
	if err != nil {
		return nil, err
	}
	return append(notes, putNotes...), errors.Join(InvalidateAll(ctx, c, tx), enqueuePlacement(ctx, c, tx))
}

// validateNewAssignments validates assignments that were just stored. It returns notes for the operator about
// the modules' dependencies and about errors that the catalogue found in the modules.
func validateNewAssignments(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, upserts []api.Assignment) ([]string, error) {
	var notes []string
	resolved, noted := map[string]bool{}, map[string]bool{}
	for _, a := range upserts {
		node, ok := findNode(mesh, a.Node)
		if !ok {
			return nil, api.NoNode(a.Node)
		}
		_, built := mesh.Manifests[a.Module]
		if built {
			if err := validateAssignment(mesh, node, mesh.On(a.Module, a.Node),
				api.AssignIn{Module: a.Module, Node: a.Node, Settings: a.Settings, Bindings: a.Bindings}); err != nil {
				return nil, err
			}
		}
		if !noted[a.Module] {
			noted[a.Module] = true
			state, problem, err := readSourceState(ctx, tx, a.Module)
			if err != nil {
				return nil, err
			}
			if note := moduleBuildWarning(a.Module, state, problem, built); state == "" && !built {
				notes = append(notes, a.Module+" is not known yet: its repository has to be read first")
			} else if note != "" {
				notes = append(notes, note)
			}
		}
		if resolved[a.Node] {
			continue
		}
		resolved[a.Node] = true
		for _, dep := range compose.Resolve(mesh, a.Node).Brought() {
			if err := validateAssignment(mesh, node, mesh.Manifests[dep.Module], api.AssignIn{Module: dep.Module, Node: dep.Node}); err != nil {
				return nil, err
			}
			notes = append(notes, fmt.Sprintf("%s@%s is added as a dependency", dep.Module, dep.Node))
		}
	}
	return notes, nil
}

func deleteAssignment(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.UnassignIn) error {
	if in.Module == RegistryModule {
		if err := deleteRegistryRecord(ctx, c, tx, in.Node); err != nil {
			return err
		}
	}
	deleted, err := tx.Exec(ctx, `DELETE FROM mesh.assignments WHERE module = $1 AND node = $2`, in.Module, in.Node)
	if err != nil {
		return fmt.Errorf("unassign module %s from node %s: %w", in.Module, in.Node, err)
	}
	if deleted.RowsAffected() == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("%s is not assigned to %s", in.Module, in.Node), Remedy: "mesh node show " + in.Node}
	}
	return revokeTokensOfUnassigned(ctx, c, tx, in.Module, in.Node)
}

// Known reports whether a module has been built, or the catalogue has found it in a watched repository.
func Known(ctx context.Context, tx pgx.Tx, module string) (bool, error) {
	var built bool
	if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.manifests WHERE module = $1)`, module).Scan(&built); err != nil || built {
		return built, err
	}
	state, _, err := readSourceState(ctx, tx, module)
	return state != "" && state != catalogue.StateRemoved, err
}

// ReadSource returns the module.json that the catalogue has for a module. It is empty if there is no valid one.
func ReadSource(ctx context.Context, q Queryer, module string) (document schema.Module, _ error) {
	ready, err := hasCatalogue(ctx, q)
	if ready {
		err = q.QueryRow(ctx, `SELECT coalesce((SELECT document FROM catalogue.sources WHERE module = $1 AND holder AND state = 'ok'), '{}')`, module).Scan(&document)
	}
	if err != nil {
		return document, fmt.Errorf("read the source of %s: %w", module, err)
	}
	return document, nil
}
