package controlplane

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// remove unassigns the control plane's modules from nodes, which may be down. They remain nodes of the mesh.
func (config Config) remove(ctx context.Context, c *extension.MethodContext, in api.ControlPlaneIn) (out api.ControlPlane, err error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return out, err
	}
	if out, err = list(ctx, c.Tx); err != nil {
		return out, err
	}
	var removals []api.UnassignIn
	for _, node := range in.Nodes {
		i := slices.IndexFunc(out.Members, func(m api.ControlPlaneMember) bool { return m.Node == node })
		if i < 0 {
			return out, &api.Error{Code: api.CodeNotFound, Message: node + " is not in the control plane", Remedy: "mesh control-plane ls"}
		}
		for _, module := range out.Members[i].Modules {
			removals = append(removals, api.UnassignIn{Module: module, Node: node})
		}
		out.Members = slices.Delete(out.Members, i, i+1)
	}
	if err := requireWorkingMember(ctx, c.Tx, out.Members); err != nil {
		return out, err
	}
	if err := config.announce(ctx, c, out.Members); err != nil {
		return out, err
	}
	for _, node := range in.Nodes {
		if err := inventory.ForgetReplacedRegistry(ctx, c.Tx, node); err != nil {
			return out, err
		}
	}
	_, err = inventory.ChangeAssignments(ctx, c.Context, c.Tx, nil, removals)
	return out, err
}

// requireWorkingMember refuses a removal that would leave no controller to undo it.
func requireWorkingMember(ctx context.Context, q inventory.Queryer, remaining []api.ControlPlaneMember) error {
	for _, member := range remaining {
		if len(member.Modules) < len(modules) {
			continue
		}
		running, err := inventory.ReportsRunning(ctx, q, member.Node, controllerModule+"/server")
		working := err == nil && running && acceptsConnections(ctx, member.Address)
		if err != nil || working {
			return err
		}
	}
	return &api.Error{
		Code: api.CodeConflict, Message: "no other node is known to run the whole control plane",
		Remedy: "run mesh control-plane add NODE first, and check mesh control-plane ls",
	}
}

const probeTimeout = 3 * time.Second

// acceptsConnections detects a member that has failed since its last report.
func acceptsConnections(ctx context.Context, address string) bool {
	conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
