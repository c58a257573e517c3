package state

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Reason codes for a mesh.json that cannot be applied.
const (
	NodeNotJoined   = "NodeNotJoined"
	ModuleUnknown   = "ModuleUnknown"
	ManifestUnknown = "ManifestUnknown"
	passwordMissing = "PasswordMissing"
)

// findMissingReferences lists the unknown nodes, manifests and modules named in a mesh.json. It skips the
// module check if the file adds a repository or an environment, which may contain the modules.
func findMissingReferences(
	ctx context.Context, c *extension.Context, tx pgx.Tx, current snapshot, desired schema.Mesh, changes changeSet,
) ([]api.StateMissing, error) {
	out := findMissingProtections(changes.managed.waiting)
	seen := map[string]bool{}
	for _, n := range current.nodes {
		seen["node "+n.Name] = true
	}
	checkNode := func(name string) {
		if !seen["node "+name] {
			seen["node "+name] = true
			out = append(out, api.StateMissing{
				Reason: NodeNotJoined, Name: name, Message: "node " + name + " has not joined", Remedy: "mesh node invite " + name,
			})
		}
	}
	for _, n := range desired.Nodes {
		checkNode(n.Name)
	}
	for _, a := range desired.Assignments {
		checkNode(a.Node)
	}
	for _, p := range desired.Placements {
		for _, node := range slices.Sorted(maps.Keys(p.Overrides)) {
			checkNode(node)
		}
	}
	for _, a := range changes.assign {
		if a.At == "" {
			continue
		}
		_, err := inventory.ResolvePin(ctx, c, tx, a.Module, a.At)
		if refusal := (*api.Error)(nil); errors.As(err, &refusal) {
			out = append(out, api.StateMissing{Reason: ManifestUnknown, Name: a.Module, Message: refusal.Message, Remedy: refusal.Remedy})
		} else if err != nil {
			return nil, err
		}
	}
	if changes.addsModules {
		return out, nil
	}
	for _, module := range changes.referencedModules() {
		known, err := inventory.Known(ctx, tx, module)
		if err != nil {
			return nil, fmt.Errorf("look up module %s: %w", module, err)
		}
		if !known {
			out = append(out, api.StateMissing{
				Reason: ModuleUnknown, Name: module, Message: "there is no module " + module,
				Remedy: "mesh status lists the known modules; mesh repo add URL adds a repository",
			})
		}
	}
	return out, nil
}

// assignedModules returns the modules whose assignments or placements are added or changed.
func (d changeSet) assignedModules() (names []string) {
	for _, a := range d.assign {
		names = append(names, a.Module)
	}
	for _, p := range d.place {
		names = append(names, p.Module)
	}
	return names
}

// referencedModules returns the distinct modules that the changes refer to.
func (d changeSet) referencedModules() []string {
	names := slices.Concat(d.modules, d.assignedModules())
	for _, s := range d.suspend {
		if s.Suspended {
			names = append(names, s.Module)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// applyChanges executes the change set and returns notes on side effects. It skips removals unless prune is
// set.
func (d changeSet) applyChanges(ctx context.Context, c *extension.MethodContext, tx pgx.Tx, prune bool) ([]string, error) {
	if !prune {
		d.unwatch, d.unassign, d.unplace, d.removals = nil, nil, nil, nil
	}
	if err := d.applyConfiguration(ctx, &extension.MethodContext{Context: c.Context, Tx: tx, Caller: c.Caller}); err != nil {
		return nil, err
	}
	for _, p := range d.unplace { // remove placements first, because new assignments may need their ports
		if _, err := c.Capacity.Place(ctx, tx, c.Caller, p); err != nil {
			return nil, err
		}
	}
	var notes []string
	if len(d.assign)+len(d.unassign) > 0 {
		var err error
		if notes, err = inventory.ChangeAssignments(ctx, c.Context, tx, d.assign, d.unassign); err != nil {
			return nil, err
		}
	}
	for _, p := range d.place {
		out, err := c.Capacity.Place(ctx, tx, c.Caller, p)
		if err != nil {
			return nil, err
		}
		notes = append(notes, pendingReplicaNotes(p, out)...)
	}
	return notes, checkAssignments(ctx, tx, d.assignedModules())
}

// checkAssignments refuses schedules and routes that would hold one of the modules back.
func checkAssignments(ctx context.Context, q extension.Queryer, modules []string) error {
	if len(modules) == 0 {
		return nil
	}
	mesh, err := inventory.Mesh(ctx, q)
	if err != nil {
		return err
	}
	if blocked := compose.CheckSchedules(mesh, modules); len(blocked) > 0 {
		return &api.Error{Code: api.CodeInvalidInput, Message: blocked[0].Message, Remedy: "correct the settings of " + blocked[0].Module + " in the file"}
	}
	return inventory.CheckRoutes(ctx, q, modules...)
}

// applyConfiguration makes the changes that assignments and placements depend on.
func (d changeSet) applyConfiguration(ctx context.Context, c *extension.MethodContext) error {
	for _, r := range d.repositories {
		if err := r.apply(ctx, c.Tx); err != nil {
			return err
		}
	}
	for _, labels := range d.labels {
		if _, err := inventory.Label(ctx, c.Context, c.Tx, labels); err != nil {
			return err
		}
	}
	for _, apply := range slices.Concat(d.removals, d.puts) {
		if err := apply(ctx, c); err != nil {
			return err
		}
	}
	for _, url := range d.unwatch { // after their environments
		if err := builds.RequestRepository(ctx, c.Tx, "request_remove_repository", url); err != nil {
			return err
		}
	}
	for _, s := range d.suspend {
		if _, err := builds.SuspendModule(ctx, c.Tx, c.Caller.Name, s); err != nil {
			return err
		}
	}
	return nil
}

// pendingReplicaNotes returns a note if some replicas could not be placed.
func pendingReplicaNotes(p api.PlaceIn, out api.PlaceOut) []string {
	pending := slices.DeleteFunc(slices.Clone(out.Reservations), func(r api.Reservation) bool { return r.State != api.ReservationPending })
	if len(pending) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%d of %d replicas of %s are pending: %s", len(pending), len(out.Reservations), p.Module, pending[0].Reason)}
}

func (r repositoryChange) apply(ctx context.Context, tx pgx.Tx) error {
	if r.add != nil {
		if _, err := builds.AddRepository(ctx, tx, *r.add); err != nil {
			return err
		}
	}
	if r.auto != nil {
		if err := builds.SetAuto(ctx, tx, api.RepositoryAutoIn{URL: r.url, Mode: *r.auto}); err != nil {
			return err
		}
	}
	if r.add != nil && !r.suspended { // AddRepository leaves the repository unsuspended
		return nil
	}
	return builds.RequestRepository(ctx, tx, "request_suspend_repository", r.url, r.suspended)
}
