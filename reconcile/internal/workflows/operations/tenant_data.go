package operations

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
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
)

// deleteData removes a module that is the tenant's alone, like mesh rm. Of any other, it deletes the files on the tenant's nodes.
func (r tenantRunner) deleteData(ctx context.Context, m *tenantModule) error {
	if len(m.Commands) > 0 {
		return r.awaitCommands(ctx, m)
	}
	if share := r.shares[m.Name]; share != nil {
		if err := r.awaitModules(m, share.Sharers); err != nil {
			return err
		}
	}
	before := *m
	err := r.Tx(ctx, func(tx pgx.Tx) error {
		_, shares, err := lockTenant(ctx, tx, r.tenant) // the module may have got another user
		if err != nil {
			return err
		}
		share := shares[m.Name]
		if share != nil {
			if err := shares.CheckStoppable(share); err != nil {
				return err
			}
		}
		if share != nil && share.Whole() && m.Whole && !m.Removed {
			err = r.startRemoval(ctx, tx, m, share.Plan())
		} else {
			err = r.sendCommands(ctx, tx, m, share)
		}
		if err != nil {
			return err
		}
		return r.save(ctx, tx)
	})
	if err != nil {
		*m = before
		return err
	}
	if m.Operation != 0 {
		return r.awaitRemoval(ctx, m)
	}
	return r.awaitCommands(ctx, m)
}

// startRemoval does not run as the requester, whose role may have ended with the tenant.
func (r tenantRunner) startRemoval(ctx context.Context, tx pgx.Tx, m *tenantModule, plan *removal.Plan) error {
	unfinished, err := findUnfinishedRemoval(ctx, tx, api.RemoveIn{Module: m.Name, DeleteData: true})
	if err != nil {
		return err
	}
	c := &extension.MethodContext{Context: r.Context, Tx: tx, Caller: extension.Caller{Name: r.name(), Actions: []string{api.OperationRemove.Action}}}
	op, err := r.service.storeRemoval(ctx, c, &removalTask{Plan: plan}, unfinished)
	if err != nil {
		return err
	}
	m.Operation = op.ID
	return nil
}

func (r tenantRunner) awaitRemoval(ctx context.Context, m *tenantModule) error {
	if m.Operation == 0 {
		return nil
	}
	found, err := query(ctx, r.Store, `id = $1`, m.Operation)
	if err != nil {
		return err
	}
	if len(found) > 0 && !found[0].Done() {
		return removal.PendingError(cmp.Or(found[0].Message, "deleting its data"))
	}
	if m.Operation = 0; len(found) > 0 && found[0].Error != nil {
		return found[0].Error
	}
	m.Removed = len(found) > 0
	return removal.PendingError("deleting its data") // the next run has the current shares
}

// sendCommands deletes the logs and images on the tenant's nodes, with the restore points of a removed module or the files of a
// shared one. share is nil if the module no longer belongs to the tenant.
func (r tenantRunner) sendCommands(ctx context.Context, tx pgx.Tx, m *tenantModule, share *removal.Share) error {
	if err := moduledata.CheckNotHeld(ctx, tx, m.Name); err != nil {
		return err
	}
	mesh, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return err
	}
	by := r.name() + " for " + m.Name
	if _, exists := mesh.Manifests[m.Name]; m.Whole && (m.Removed || !exists) {
		share = &removal.Share{Nodes: m.Nodes}
		if err := r.service.points.Erase(ctx, r.Context, tx, m.Name, by); err != nil {
			return err
		}
	}
	if share == nil {
		return nil
	}
	var orders []extension.Command
	for _, d := range share.Data {
		if d.Provider != "" || !slices.Contains(m.Nodes, d.Node) { // the request has not listed it
			continue
		}
		order, err := d.DeleteCommand(ctx, tx, mesh)
		if err != nil {
			return err
		}
		if order != nil {
			orders = append(orders, *order)
		}
		if err := d.Announce(ctx, r.Context, tx, r.name()); err != nil {
			return err
		}
	}
	for _, node := range share.Nodes {
		if slices.ContainsFunc(mesh.Nodes, func(n compose.Node) bool { return n.Name == node }) {
			orders = append(orders, extension.Command{Node: node, Kind: command.PruneModule.Name, Payload: command.ModuleIn{Module: m.Name}})
		}
	}
	for _, order := range orders {
		order.By, order.NotAfter = by, r.Clock.Now().Add(removal.SendWithin)
		if order.Kind == command.PruneModule.Name {
			order.NotAfter = r.Clock.Now().Add(command.PruneModuleWindow)
		}
		if _, err := r.Commands.Enqueue(ctx, tx, order); err != nil {
			return err
		}
	}
	if err := tx.QueryRow(ctx, `SELECT ARRAY(SELECT id FROM mesh.commands WHERE ended_at IS NULL AND asked_by = $1 ORDER BY id)`, by).Scan(&m.Commands); err != nil {
		return fmt.Errorf("list the commands of %s: %w", by, err)
	}
	return nil
}

// awaitCommands returns nil once the nodes have nothing left of the tenant's share.
func (r tenantRunner) awaitCommands(ctx context.Context, m *tenantModule) error {
	var missed []string
	for _, id := range m.Commands {
		sent, err := readCommand(ctx, r.Store, id)
		if err != nil {
			return err
		}
		switch failed := sent.State == command.StateFailed; {
		case !sent.Ended:
			return removal.PendingError("waiting for node " + sent.Node + " to delete its files")
		case sent.State == command.StateSucceeded, failed && sent.Reason == command.NotRunning:
		case failed && sent.Kind == command.PruneModule.Name:
			missed = append(missed, fmt.Sprintf("%s: logs or images on %s (%s)", m.Name, sent.Node, sent.Message))
		case failed && sent.Kind == command.ErasePoint.Name:
			missed = append(missed, fmt.Sprintf("%s: a restore point on %s, until it expires (%s)", m.Name, sent.Node, sent.Message))
		case failed:
			m.Commands = nil
			return &api.Error{Code: api.CodeConflict, Message: "cannot delete its files on " + sent.Node + ": " + sent.Message, Remedy: "mesh node show " + sent.Node}
		default:
			m.Commands = nil
			return removal.PendingError("deleting its data")
		}
	}
	if err := r.cede(ctx, m); err != nil {
		return err
	}
	r.Missed = append(r.Missed, missed...)
	return nil
}

// cede leaves a module to its other users once the tenant's volumes are gone. One that the request has not listed stays the tenant's.
func (r tenantRunner) cede(ctx context.Context, m *tenantModule) error {
	share := r.shares[m.Name]
	if share == nil {
		return nil
	}
	volumes := slices.DeleteFunc(slices.Clone(share.Data), func(d removal.Data) bool { return d.Kind != removal.Volume })
	for _, d := range volumes {
		if slices.Contains(m.Nodes, d.Node) {
			return removal.PendingError(fmt.Sprintf("waiting for node %s to report its volume %s as deleted", d.Node, d.Name))
		}
	}
	if len(volumes)+len(share.Unattributed) > 0 {
		return nil
	}
	return r.Tx(ctx, func(tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		return capacity.CedeModule(ctx, tx, m.Name, r.tenant)
	})
}
