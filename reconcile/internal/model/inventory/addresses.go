package inventory

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// CheckPublicAddress validates a node's public address, which may be empty.
func CheckPublicAddress(address string) error {
	ip, err := netip.ParseAddr(address)
	isName := err != nil && schema.CheckHostName(address) == nil && strings.Trim(address, "0123456789.") != ""
	if address == "" || isName || (ip.Is4() && !ip.IsUnspecified() && !ip.IsMulticast()) {
		return nil
	}
	return invalidInputError("the public address %.253q is neither an IPv4 address nor a lower-case host name: omit any scheme or port", address)
}

// SetPublicAddress stores how other networks reach a node. The caller must hold [LockAssignments], and recomposes the nodes.
func SetPublicAddress(ctx context.Context, tx pgx.Tx, node, public string, remote bool) error {
	if err := CheckPublicAddress(public); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "store the public address of node "+node,
		`UPDATE mesh.nodes SET public_address = $2, remote = $3 WHERE name = $1`, node, public, remote)
}

// Addresses returns a mesh that has only nodes, which is enough for [compose.Mesh.From].
func Addresses(ctx context.Context, q Queryer) (compose.Mesh, error) {
	rows, err := Nodes(ctx, q)
	if err != nil {
		return compose.Mesh{}, err
	}
	var mesh compose.Mesh
	for _, row := range rows {
		mesh.Nodes = append(mesh.Nodes, row.Compose())
	}
	return mesh.Indexed(), nil
}

// VantageOf returns a node's view of the mesh's addresses.
func VantageOf(ctx context.Context, q Queryer, node string) (compose.Vantage, error) {
	mesh, err := Addresses(ctx, q)
	return mesh.From(node), err
}

// PublicServers returns the public host:port of those servers whose node has a public address.
func PublicServers(ctx context.Context, q Queryer, servers ...string) (public []string, err error) {
	var hosts []string
	for _, server := range servers {
		hosts = append(hosts, failover.Host(server))
	}
	byLocal, err := store.Value[map[string]string](ctx, q, "look up the nodes' public addresses", `
SELECT coalesce(jsonb_object_agg(address, public_address), '{}') FROM (
  SELECT DISTINCT ON (address) address, public_address FROM mesh.nodes WHERE address = ANY($1) ORDER BY address, remote, number) owners`,
		hosts)
	if err != nil {
		return nil, err
	}
	for _, server := range servers {
		if host, port, _ := net.SplitHostPort(server); byLocal[host] != "" {
			public = append(public, net.JoinHostPort(byLocal[host], port))
		}
	}
	return public, nil
}

// ControllerAddresses returns the controllers in [Endpoints], and the public host:port of those and of own, which is the caller's.
func ControllerAddresses(ctx context.Context, q Queryer, own string) (local, public []string, err error) {
	if local, _, err = Endpoints(ctx, q); err != nil {
		return nil, nil, err
	}
	public, err = PublicServers(ctx, q, failover.Addresses(own, strings.Join(local, " "))...)
	return local, public, err
}
