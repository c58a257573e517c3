package endpoints

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// setNodeAddress implements [api.NetworkAddress].
func (e *Endpoints) setNodeAddress(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.NodeAddressIn) (api.NodeAddress, error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return api.NodeAddress{}, err
	}
	before, err := inventory.Addresses(ctx, tx)
	if err != nil {
		return api.NodeAddress{}, err
	}
	i := slices.IndexFunc(before.Nodes, func(n compose.Node) bool { return n.Name == in.Node })
	if i < 0 {
		return api.NodeAddress{}, api.NoNode(in.Node)
	}
	node := before.Nodes[i]
	if in.Public != nil {
		node.PublicAddress = *in.Public
	}
	if in.Remote != nil {
		node.Remote = *in.Remote
	}
	out := api.NodeAddress{Node: node.Name, Address: node.Address, Public: node.PublicAddress, Remote: node.Remote}
	if old := before.Nodes[i]; node.PublicAddress == old.PublicAddress && node.Remote == old.Remote {
		return out, nil
	}
	if err := inventory.SetPublicAddress(ctx, tx, node.Name, node.PublicAddress, node.Remote); err != nil {
		return out, err
	}
	if err := inventory.InvalidateAll(ctx, c, tx); err != nil {
		return out, err
	}
	c.AfterCommit(tx, e.expireCache)
	return out, e.readdressAffectedBuilders(ctx, tx, before)
}

// readdressAffectedBuilders leaves the other builders alone, because a new credential revokes the old one.
func (e *Endpoints) readdressAffectedBuilders(ctx context.Context, tx pgx.Tx, before compose.Mesh) error {
	after, err := inventory.Addresses(ctx, tx)
	if err != nil {
		return err
	}
	_, broker, err := inventory.Endpoints(ctx, tx)
	if err != nil {
		return err
	}
	if broker.Addresses == "" {
		broker = e.config.Broker
	}
	for _, node := range after.Nodes {
		if before.From(node.Name).Broker(broker) == after.From(node.Name).Broker(broker) {
			continue
		}
		if err := e.config.ReaddressBuilder(ctx, tx, node.Name); err != nil {
			return err
		}
	}
	return nil
}

// PublicHosts returns the public address of this controller's node, if it has one. The controller's certificate must cover it.
func (e *Endpoints) PublicHosts() (hosts []string) {
	for _, server := range e.current().ownPublic {
		hosts = append(hosts, failover.Host(server))
	}
	return hosts
}
