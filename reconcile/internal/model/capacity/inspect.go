package capacity

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// explainPlacement simulates placing one more replica of a module. For each node, it returns the node's score
// or the reason why the node was rejected.
func (c *Capacity) explainPlacement(ctx context.Context, m *extension.MethodContext, in api.PlaceIn) (api.ExplainOut, error) {
	out := api.ExplainOut{Nodes: []api.NodeFit{}, TopN: cmp.Or(c.config.TopN, placement.DefaultTopN)}
	if err := checkPlacementNamesExist(ctx, m.Tx, in); err != nil {
		return out, err
	}
	existing, err := readReplicas(ctx, m.Tx, in, ` LIMIT 1`)
	if err != nil {
		return out, err
	}
	r := newReplica(existing, replicaSpec{PlaceIn: in})
	// By default, explain where a new replica would be placed. If the request only changes the requirements
	// of existing replicas, explain where the first of them would be placed.
	changes := in.Wanted != nil && in.Replicas == nil && len(existing) > 0
	if changes {
		r.ID, r.Allocations = existing[0].ID, existing[0].Allocations
	}
	r.setStartTime(m.Clock.Now())
	s, pendingReason, err := c.newPlacementAttempt(ctx, m.Tx, &r)
	if err != nil || pendingReason != "" {
		out.Message = pendingReason
		return out, err
	}
	nodes, err := readPoolNodes(ctx, m.Tx, "")
	if err != nil {
		return out, err
	}
	if changes {
		nodes = s.nodesWithReservationReleased(nodes)
	}
	s.options.Full = true
	result := s.chooseNodesInPool(nodes)
	out.Weights, out.Message = result.Weights, result.Unschedulable()
	for _, fits := range result.Ranked {
		fit := api.NodeFit{Node: fits.Node, Total: fits.Total, Scores: fits.Scores, Peers: fits.Peers}
		for _, a := range fits.Atoms {
			fit.Devices = append(fit.Devices, api.Booked{Class: a.Class, Name: a.Name})
		}
		out.Nodes = append(out.Nodes, fit)
	}
	for _, rejected := range result.Rejected {
		out.Nodes = append(out.Nodes, api.NodeFit{Node: rejected.Node, Filter: rejected.Filter, Reason: rejected.Reason, Detail: rejected.Detail})
	}
	return out, nil
}

// minRebalanceGain is the smallest improvement in node score for which Mesh suggests moving a reservation.
const minRebalanceGain = 0.1

// suggestMoves lists reservations that would score better on another node.
func (c *Capacity) suggestMoves(ctx context.Context, m *extension.MethodContext, in api.CapacityIn) (api.RebalanceOut, error) {
	out := api.RebalanceOut{Moves: []api.Move{}}
	placed, err := readReservations(ctx, m.Tx,
		`WHERE r.ended_at IS NULL AND r.state = 'bound' AND $1 IN ('', r.pool) ORDER BY r.created_at, r.id LIMIT 1000`, in.Pool)
	if err == nil {
		placed, err = excludeStatefulReservations(ctx, m.Tx, placed)
	}
	if err != nil {
		return out, err
	}
	all, err := readPoolNodes(ctx, m.Tx, "")
	if err != nil {
		return out, err
	}
	for i := range placed {
		r := &placed[i]
		if len(r.Allocations) != 1 {
			continue // a multi-node reservation cannot move one node at a time
		}
		s, pendingReason, err := c.newPlacementAttempt(ctx, m.Tx, r)
		if err != nil {
			return out, err
		}
		if pendingReason != "" {
			continue
		}
		s.options.Full = true
		ranked, from := s.chooseNodesInPool(s.nodesWithReservationReleased(all)).Ranked, r.Allocations[0].Node
		here := slices.IndexFunc(ranked, func(fits placement.Ranked) bool { return fits.Node == from })
		if here <= 0 {
			continue
		}
		best := ranked[0]
		if gain := best.Total - ranked[here].Total + float64(ranked[here].Peers-best.Peers); gain > minRebalanceGain {
			out.Moves = append(out.Moves, api.Move{Reservation: r.ID, Module: r.Module, From: from, To: best.Node, Gain: gain})
		}
	}
	slices.SortStableFunc(out.Moves, func(a, b api.Move) int { return cmp.Compare(b.Gain, a.Gain) })
	return out, nil
}

// showCapacity reports each node's capacity and the modules or reservations that currently use it.
func (c *Capacity) showCapacity(ctx context.Context, m *extension.MethodContext, in api.CapacityIn) (api.CapacityOut, error) {
	out := api.CapacityOut{Nodes: []api.NodeCapacity{}}
	nodes, err := readPoolNodes(ctx, m.Tx, in.Pool)
	if err != nil {
		return api.CapacityOut{}, err
	}
	now := placement.During{From: m.Clock.Now(), To: m.Clock.Now().Add(1)}
	for _, n := range nodes {
		shown := api.NodeCapacity{Node: n.ID, Closed: n.Closed}
		shown.Total, shown.Used = placement.View(n).Amounts(now)
		for _, h := range n.Holds {
			if h.Whole && h.During.Overlaps(now) {
				shown.By, shown.Used = h.By, shown.Total
			}
		}
		for _, a := range n.Atoms {
			device := api.DeviceCapacity{Class: a.Class, Name: a.Name}
			for _, h := range a.Held {
				if h.During.Overlaps(now) {
					device.By, device.Until = h.By, h.During.To
				}
			}
			shown.Devices = append(shown.Devices, device)
		}
		for _, claim := range n.Claims {
			held := api.ClaimHeld{Claim: claim.Name, By: claim.By}
			if claim.Name != "" && claim.During.Overlaps(now) && !slices.Contains(shown.Claims, held) {
				shown.Claims = append(shown.Claims, held)
			}
		}
		out.Nodes = append(out.Nodes, shown)
	}
	return out, nil
}

// Admit checks whether an operator may assign module directly to node. It fails if someone else has reserved
// the whole node, or a port or role that the module needs. A scheduler plugin can also reject the assignment.
func (c *Capacity) Admit(ctx context.Context, tx pgx.Tx, module, node string, admission *placement.Admission) error {
	needs, _, err := loadRequirements(ctx, tx, module, "")
	if err != nil {
		return err
	}
	r := reservation{Module: module, starts: c.ext.Clock.Now()}
	request := r.placementRequest(needs, nil)
	request.Node = node
	if admission != nil {
		if err := c.runAdmissionPlugins(ctx, request, *admission); err != nil {
			return err
		}
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	nodes, err := lockNodes(ctx, tx, []string{node})
	if err != nil || len(nodes) == 0 {
		return err // err is nil if the node does not exist; the caller reports that case
	}
	reservedError := func(resource, by string) error {
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is reserved for %s", resource, by), Remedy: "mesh reservation ls --node " + node}
	}
	for _, h := range nodes[0].Holds {
		if h.Whole && h.By != module && h.During.Overlaps(request.During) {
			return reservedError("node "+node, h.By)
		}
	}
	for _, claim := range nodes[0].Claims {
		booked := !claim.During.From.IsZero() // only claims made by a reservation have a start time
		if booked && claim.By != module && slices.Contains(needs.claims, claim.Name) && claim.During.Overlaps(request.During) {
			return reservedError(claim.Name+" on node "+node, claim.By)
		}
	}
	if admission != nil { // unlike mesh apply, mesh assign leaves a replica with the scheduler, and so with its tenant
		placed, err := queryStrings(ctx, tx, `SELECT node FROM mesh.assignments WHERE module = $1 AND node = $2 AND origin = 'placer'`, module, node)
		if err != nil {
			return err
		}
		if len(placed) > 0 {
			return nil
		}
	}
	return AddOwner(ctx, tx, module, Owner{Node: node}) // the data is no tenant's alone, even after the assignment has ended
}
