package removal

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// PendingError says what a step waits for.
type PendingError string

// Error implements error.
func (e PendingError) Error() string { return string(e) }

// Steps removes one module. Each step looks at what is left, and returns a [PendingError] if it must be called again.
type Steps struct {
	*extension.Context
	Tx     func(context.Context, func(pgx.Tx) error) error
	Module string
	// NoBackup lets [Steps.Undeploy] delete the files outside volumes without a restore point.
	NoBackup bool
	// OnStart, if set, runs in the transaction that stores the release of [Steps.Undeploy].
	OnStart func(tx pgx.Tx, id int64) error
}

// Undeploy unassigns the module and releases that change alone. It is pending until no declaration has the module.
func (s Steps) Undeploy(ctx context.Context, reason string) error {
	if err := s.unassign(ctx); err != nil {
		return err
	}
	if err := s.WaitInQueue(ctx); err != nil {
		return err
	}
	needed, err := s.needsRelease(ctx)
	if !needed {
		return err
	}
	in := api.ReleaseIn{Module: s.Module, Kind: api.ReleaseScale, Reason: reason, NoBackup: s.NoBackup}
	client := parent.Operation{}.Client(s.API)
	release, err := parent.Transact(ctx, client, api.ReleaseStart, in, func(tx pgx.Tx, start func() (api.Release, error)) error {
		started, err := start()
		if err != nil {
			return err
		}
		if s.OnStart == nil {
			return nil
		}
		return s.OnStart(tx, started.ID)
	})
	if err != nil {
		return err
	}
	return PendingError("waiting for " + release.Name() + " to finish removing it")
}

// WaitInQueue is pending until it is the removal's turn.
func (s Steps) WaitInQueue(ctx context.Context) error {
	own := queue.Entry{Number: queue.Last(), Kind: queue.Removal, Phase: queue.Ready}
	others, err := releases.Entries(ctx, s.Store, own.Number, s.Module)
	if err != nil {
		return err
	}
	holds, err := moduledata.Holds(ctx, s.Store)
	if err != nil {
		return err
	}
	hold, held := holds[s.Module]
	if held && hold.Run != s.Parent.Holder {
		others = append(others, hold.Entry())
	}
	decision := queue.Decide(own, others)
	switch {
	case decision.Action == queue.Run:
		return nil
	case decision.Cause == hold.Entry():
		return PendingError(hold.String() + " is in progress; " + hold.Remedy())
	}
	return PendingError("waiting for " + decision.Cause.Name + " to finish")
}

// needsRelease reports whether a node has the module, or a failed deploy or a drain may have left it a login.
func (s Steps) needsRelease(ctx context.Context) (bool, error) {
	nodes, err := DeployedNodes(ctx, s.Store, s.Module)
	if err != nil {
		return false, err
	}
	if len(nodes) > 0 {
		return true, nil
	}
	logins, err := delivery.NodesWithLogins(ctx, s.Store, s.Module)
	if err != nil {
		return false, err
	}
	last, err := api.ReleaseList.Do(ctx, s.API, api.ReleaseListIn{Module: s.Module, Limit: 1})
	return slices.ContainsFunc(last.Releases, func(r api.Release) bool {
		failedDeploy := r.Kind == api.ReleaseDeploy && r.State != api.ReleaseSucceeded
		triedToRevoke := r.Kind == api.ReleaseScale
		return failedDeploy || (len(logins) > 0 && !triedToRevoke)
	}), err
}

// DeployedNodes returns the nodes whose last declaration has a module.
func DeployedNodes(ctx context.Context, q extension.Queryer, module string) ([]string, error) {
	return nodesThatDeclared(ctx, q, module, 1)
}

// nodesThatDeclared returns the nodes that have a module in one of their last count declarations.
func nodesThatDeclared(ctx context.Context, q extension.Queryer, module string, count int) (nodes []string, err error) {
	err = q.QueryRow(ctx, `
SELECT ARRAY(SELECT name FROM mesh.nodes n WHERE true IN (
  SELECT d.body->'modules' ? $1 FROM mesh.declarations d WHERE d.node = n.name ORDER BY d.epoch DESC, d.generation DESC LIMIT $2) ORDER BY 1)`,
		module, count).Scan(&nodes)
	return nodes, err
}

// unassign ends the module's placements and manual assignments, and takes it out of the pools.
func (s Steps) unassign(ctx context.Context) error {
	if err := s.Tx(ctx, func(tx pgx.Tx) error { return inventory.RecordHomes(ctx, tx, s.Module) }); err != nil {
		return err
	}
	placed, err := api.ReservationList.Do(ctx, s.API, api.ReservationListIn{Module: s.Module})
	if err != nil {
		return err
	}
	for _, reservation := range placed.Reservations {
		if _, err := api.ReservationRelease.Do(ctx, s.API, api.ReservationRef{ID: reservation.ID}); err != nil {
			return err
		}
	}
	return s.Tx(ctx, func(tx pgx.Tx) error {
		if err := capacity.RemoveFromPools(ctx, tx, s.Module); err != nil {
			return err
		}
		if err := inventory.ForgetDrained(ctx, tx, s.Module); err != nil {
			return err
		}
		assignments, err := inventory.AssignmentsTo(ctx, tx, s.Module)
		if len(assignments) == 0 {
			return err
		}
		var removals []api.UnassignIn
		for _, a := range assignments {
			removals = append(removals, api.UnassignIn{Module: s.Module, Node: a.Node})
		}
		_, err = inventory.ChangeAssignments(ctx, s.Context, tx, nil, removals)
		return err
	})
}

// DeleteData deletes the volumes and databases of an environment's undeployed module, also the superseded ones. It is pending
// until the nodes report no volume.
func (s Steps) DeleteData(ctx context.Context) error {
	volumes, err := inventory.Volumes(ctx, s.Store, api.VolumeListIn{Module: s.Module})
	if err != nil {
		return err
	}
	for _, v := range volumes {
		if v.InUse { // according to the node's last report
			continue
		}
		if _, err := api.VolumeRemove.Do(ctx, s.API, api.VolumeRemoveIn{Module: s.Module, Name: v.Name, Node: v.Node}); err != nil {
			return err
		}
	}
	if len(volumes) > 0 {
		return PendingError(fmt.Sprintf("waiting for node %s to report its volume %s as deleted", volumes[0].Node, volumes[0].Name))
	}
	if _, err := api.DatabaseDrop.Do(ctx, s.API, api.DatabaseDropIn{Module: s.Module}); err != nil {
		return err
	}
	// A superseded database cannot be dropped while the module's data counts as incomplete.
	if err := s.Tx(ctx, func(tx pgx.Tx) error { return moduledata.ForgetPlace(ctx, tx, s.Module) }); err != nil {
		return err
	}
	_, err = api.DatabaseDrop.Do(ctx, s.API, api.DatabaseDropIn{Module: s.Module, Superseded: true})
	return err
}
