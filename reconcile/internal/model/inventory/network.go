package inventory

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// privateRangeSQL is an expression for the range of the private network.
const privateRangeSQL = `coalesce((SELECT address_range FROM mesh.private_network), '` + schema.DefaultPrivateRange + `')`

// tailscaleRange is the range from which Tailscale's firewall rules accept packets only on its own interface.
var tailscaleRange = netip.MustParsePrefix("100.64.0.0/10")

// NetworkExtension returns the extension that manages the range of the private network.
func NetworkExtension() extension.Extension {
	type mc = extension.MethodContext
	return extension.Extension{
		Name:      "network",
		Catalog:   extension.Catalog{Actions: []string{api.NetworkSet.Action}},
		SelfCheck: findRangeConflicts,
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.NetworkShow, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.Network, error) {
					network, err := PrivateRange(ctx, c.Store)
					return api.Network{Range: network.String()}, err
				}),
				extension.Handle(api.NetworkSet, extension.Options{}, func(ctx context.Context, c *mc, in api.Network) (api.Network, error) {
					return in, setPrivateRange(ctx, c.Context, c.Tx, in.Range)
				}),
			}
		},
	}
}

// PrivateRange returns the address range of the private network.
func PrivateRange(ctx context.Context, q Queryer) (network netip.Prefix, err error) {
	return store.Value[netip.Prefix](ctx, q, "read the range of the private network", `SELECT `+privateRangeSQL)
}

func setPrivateRange(ctx context.Context, c *extension.Context, tx pgx.Tx, text string) error {
	network, err := schema.ParsePrivateRange(text)
	if err != nil {
		return &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	if err := LockAssignments(ctx, tx); err != nil {
		return err
	}
	nodes, err := Nodes(ctx, tx)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if address, err := netip.ParseAddr(node.Address); err == nil && network.Contains(address) {
			return &api.Error{
				Code: api.CodeConflict, Message: fmt.Sprintf("the range %s contains %s, the address of node %s", network, address, node.Name),
				Remedy: "choose a range that none of your machines uses",
			}
		}
	}
	_, err = tx.Exec(ctx, `INSERT INTO mesh.private_network (address_range) VALUES ($1) ON CONFLICT (only_row) DO UPDATE SET address_range = $1`, network)
	if err != nil {
		return fmt.Errorf("store the range of the private network: %w", err)
	}
	return InvalidateAll(ctx, c, tx)
}

// findRangeConflicts reports the nodes that use addresses of the private range for something else. That is a
// warning once such a node has its private address, and information before.
func findRangeConflicts(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	network, err := PrivateRange(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	rows, err := c.Store.Query(ctx, `
SELECT n.name, n.number, r.body->'inventory'->$1 FROM mesh.nodes n JOIN mesh.reports r ON r.node = n.name
WHERE r.body->'inventory' ? $1 ORDER BY n.name`, schema.InventoryNetworks)
	if err != nil {
		return nil, fmt.Errorf("read the nodes' networks: %w", err)
	}
	finding := api.Finding{
		Check: "network.range", Severity: extension.SeverityInfo,
		Fix: "choose an unused range, as in mesh network set-range 10.200.0.0/16, then mesh push --behind",
	}
	var node string
	var number int
	var reported []byte
	_, err = pgx.ForEachRow(rows, []any{&node, &number, &reported}, func() error {
		var addresses []schema.InterfaceAddress
		_ = json.Unmarshal(reported, &addresses) // one node's malformed list must not hide the conflicts of the others
		own := netip.PrefixFrom(compose.PrivateAddress(network, number), 32)
		conflict := describeConflict(network, own, addresses)
		if conflict == "" {
			return nil
		}
		if finding.Count++; finding.Count == 1 {
			finding.Message = fmt.Sprintf("the private network's range %s conflicts with %s on node %s", network, conflict, node)
		}
		if slices.ContainsFunc(addresses, func(a schema.InterfaceAddress) bool { return a.Address == own }) {
			finding.Severity = extension.SeverityWarning
		}
		return nil
	})
	if err != nil || finding.Count == 0 {
		return nil, err
	}
	if finding.Count > 1 {
		finding.Message += fmt.Sprintf(", and on %d more", finding.Count-1)
	}
	return []api.Finding{finding}, nil
}

// describeConflict names the first of a node's networks that overlaps the private range, or returns "". own
// is the node's private address.
func describeConflict(network, own netip.Prefix, addresses []schema.InterfaceAddress) string {
	for _, a := range addresses {
		switch {
		case strings.HasPrefix(a.Interface, "tailscale") && network.Overlaps(tailscaleRange):
			return fmt.Sprintf("Tailscale, which drops other traffic from %s,", tailscaleRange)
		case a.Address != own && network.Overlaps(a.Address):
			return fmt.Sprintf("%s of interface %.15q", a.Address, a.Interface)
		}
	}
	return ""
}
