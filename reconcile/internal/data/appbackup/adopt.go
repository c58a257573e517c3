package appbackup

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// detectConflicts compares the generations in a report with the controller's. Only a node that has not been pushed since
// the mesh was restored can be ahead.
func detectConflicts(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	var reported []datageneration.Record
	if _ = json.Unmarshal(report.Inventory[datageneration.InventoryKey], &reported); len(reported) == 0 { // absent from most reports
		return nil
	}
	known, err := moduledata.KnownGenerations(ctx, tx)
	if err != nil {
		return err
	}
	reported = slices.DeleteFunc(reported, func(r datageneration.Record) bool { return r.Generation <= known[r.Module] })
	if len(reported) == 0 {
		return nil
	}
	last, err := delivery.ReadPushed(ctx, tx, report.Node)
	if err != nil || !last.Restored {
		return err
	}
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return err
	}
	for _, running := range reported {
		if err := p.recordAbandoned(ctx, tx, running); err != nil {
			return err
		}
		conflict := moduledata.Conflict{Running: running, Nodes: p.nodesInConflict(running)}
		isNew, err := moduledata.RecordReport(ctx, tx, running, conflict.Nodes)
		if err == nil && isNew {
			err = c.Events.Publish(ctx, tx, extension.Event{
				Type: "backup.ahead", Subject: extension.Resource{Type: "module", ID: running.Module}, Data: map[string]any{"message": conflict.String()},
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recordAbandoned lists the databases of a forgotten, failed move as superseded, because nothing else would report their writes.
func (p *planner) recordAbandoned(ctx context.Context, tx pgx.Tx, running datageneration.Record) error {
	inUse := slices.Concat(running.Databases, recordedPlace(p.Mesh, running.Module, false).Databases)
	for _, d := range without(running.Abandoned, inUse) {
		abandoned := api.Database{Module: running.Module, Provision: d.Provision, Provider: d.Provider, Name: d.Name}
		if err := moduledata.Supersede(ctx, tx, abandoned); err != nil {
			return err
		}
	}
	return nil
}

// nodesInConflict returns the nodes that have or use either copy of a module's data. It returns none if the controller
// agrees with the record, as after a move and back.
func (p *planner) nodesInConflict(running datageneration.Record) []string {
	recorded := recordedPlace(p.Mesh, running.Module, len(running.Nodes) > 0)
	samePlace := len(without(running.Databases, recorded.Databases))+len(without(running.Nodes, recorded.Nodes)) == 0
	if samePlace && len(p.Incomplete[running.Module]) == 0 {
		return nil
	}
	var nodes []string
	for _, node := range slices.Concat(running.AllNodes(), recorded.AllNodes()) {
		nodes = append(nodes, p.Mesh.ProviderNodes(node)...)
	}
	for _, a := range p.Mesh.Assignments {
		shares := func(d datageneration.Database) bool { return p.Mesh.Shares[a.Module][d.Provision] == running.Module }
		if a.Module == running.Module || slices.ContainsFunc(running.Databases, shares) {
			nodes = append(nodes, a.Node)
		}
	}
	return nodes
}

func without[T comparable](all, others []T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return slices.Contains(others, item) })
}

// adopt ends a module's conflict, or accepts data that a recovery, restore, move or removal has left incomplete.
func (s *service) adopt(ctx context.Context, c *extension.MethodContext, in api.AdoptIn) (api.AdoptOut, error) {
	out, err := s.acceptData(ctx, c, in)
	if err != nil {
		return out, err
	}
	if in.DryRun {
		return out, nil
	}
	_, err = cancelStopsOfComplete(ctx, c.Context, c.Tx)
	return out, err
}

func (s *service) acceptData(ctx context.Context, c *extension.MethodContext, in api.AdoptIn) (out api.AdoptOut, err error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return out, err
	}
	p, err := newPlanner(ctx, c.Tx, settings{})
	if err != nil {
		return out, err
	}
	if hold := p.Removals[in.Module]; hold.Kind == moduledata.UnfinishedRemoval && !in.Older {
		if out.Kept = "the data that its removal has left"; in.DryRun {
			return out, nil
		}
		return out, moduledata.Release(ctx, c.Tx, hold.Run)
	}
	if err := moduledata.CheckNotHeld(ctx, c.Tx, in.Module); err != nil {
		return out, err
	}
	if conflict := p.Conflicts.Of(in.Module); conflict != nil {
		return s.chooseCopy(ctx, c, p, in, conflict.Running)
	}
	if len(p.Incomplete[in.Module]) == 0 || in.Older {
		return out, &api.Error{Code: api.CodeNotFound, Message: "no node reports newer data of " + in.Module + " than the mesh knows of", Remedy: "mesh doctor"}
	}
	if out.Kept = "the incomplete " + recordedPlace(p.Mesh, in.Module, p.HasFiles(in.Module)).String(); in.DryRun {
		return out, nil
	}
	if slices.Contains(p.Incomplete[in.Module], api.OnlyDatabase) {
		if err := allowEmptyDatabases(ctx, c, p.Mesh, in.Module); err != nil {
			return out, err
		}
	}
	return out, setMissing(ctx, c.Context, c.Tx, in.Module, nil)
}

// allowEmptyDatabases lets the providers create those of a module's databases that they lack. They would refuse its logins otherwise.
func allowEmptyDatabases(ctx context.Context, c *extension.MethodContext, mesh compose.Mesh, module string) error {
	for _, provision := range compose.CredentialsUsed(mesh.Manifests[module].Document) {
		known := mesh.DatabasesOf(module, provision)
		if len(known) != 1 || !known[0].Shared || mesh.Shares[module][provision] != "" {
			continue
		}
		if _, err := secrets.UseDatabase(ctx, c.Context, c.Tx, api.DatabaseUseIn{Module: module, Provision: provision, Empty: true}); err != nil {
			return err
		}
	}
	return nil
}

func (s *service) chooseCopy(
	ctx context.Context, c *extension.MethodContext, p *planner, in api.AdoptIn, running datageneration.Record,
) (out api.AdoptOut, err error) {
	if err := checkAdoptable(ctx, p, running, in.Older); err != nil {
		return out, err
	}
	kept, left := running, recordedPlace(p.Mesh, in.Module, len(running.Nodes) > 0)
	left.Databases = slices.DeleteFunc(left.Databases, func(d datageneration.Database) bool {
		return !slices.ContainsFunc(running.Databases, func(moved datageneration.Database) bool { return moved.Provision == d.Provision })
	})
	if in.Older {
		kept, left = left, kept
	}
	if out = (api.AdoptOut{Kept: cmp.Or(kept.String(), "no data"), Left: left.String(), Diverge: running.Time()}); in.DryRun {
		return out, nil
	}
	if _, err := moduledata.SetMissing(ctx, c.Tx, in.Module, nil); err != nil {
		return out, err
	}
	if err := raiseGeneration(ctx, c.Context, c.Tx, kept); err != nil {
		return out, err
	}
	for _, d := range without(left.Databases, kept.Databases) {
		if err := moduledata.Supersede(ctx, c.Tx, api.Database{Module: in.Module, Provision: d.Provision, Provider: d.Provider, Name: d.Name}); err != nil {
			return out, err
		}
	}
	if !in.Older {
		if err := s.assignTo(ctx, c, kept, left); err != nil {
			return out, err
		}
		return out, reassessLoss(ctx, c.Context, c.Tx, in.Module)
	}
	_, err = moduledata.SetMissing(ctx, c.Tx, in.Module, p.Incomplete[in.Module])
	return out, err
}

// checkAdoptable refuses a choice while a node that has the newer copy may know of a still later change.
func checkAdoptable(ctx context.Context, p *planner, running datageneration.Record, older bool) error {
	last, err := delivery.ReadPushedToAll(ctx, p.q, running.AllNodes())
	if err != nil {
		return err
	}
	for _, node := range running.AllNodes() {
		refusal := &api.Error{Code: api.CodeBlocked, Message: "the newer data of " + running.Module + " is on " + node}
		switch pushed, known := last[node]; {
		case node == dbcluster.AllMembers:
			if err := checkClusterAdoptable(ctx, p, running.Module, older); err != nil {
				return err
			}
		case !known && !older:
			refusal.Message += ", which the mesh does not know"
			refusal.Remedy = "add it with mesh node invite " + node + "; if it is lost, pass --older and restore the module"
			return refusal
		case inventory.PredatesRestore(pushed.Report):
			refusal.Message += ", which has not reported since the mesh was recovered"
			refusal.Remedy = "wait for it; if it is lost, run mesh node forget " + node
			return refusal
		}
	}
	return nil
}

// assignTo repeats the changes of place that the mesh's backup lacks.
func (s *service) assignTo(ctx context.Context, c *extension.MethodContext, running, recorded datageneration.Record) error {
	for _, d := range without(running.Databases, recorded.Databases) {
		in := api.DatabaseUseIn{Module: running.Module, Provision: d.Provision, Provider: d.Provider, Name: d.Name}
		if _, err := secrets.UseDatabase(ctx, c.Context, c.Tx, in); err != nil {
			return err
		}
	}
	vacated := without(recorded.Nodes, running.Nodes)
	for i, node := range without(running.Nodes, recorded.Nodes) {
		move := relocation{Module: running.Module, To: node}
		if i < len(vacated) {
			move.From = vacated[i]
		}
		if err := s.moveReplica(ctx, c.Context, c.Tx, move); err != nil {
			return err
		}
	}
	assignments, err := inventory.AssignmentsTo(ctx, c.Tx, running.Module)
	if len(assignments) > 0 {
		_, _, err = inventory.AddDependencies(ctx, c.Tx, assignments[0].Node) // assigns the database's provider
	}
	return err
}
