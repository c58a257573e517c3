// Package admission defines how hosts learn which machines may reach their internal ports. Package firewall explains the rules.
//
// A host reports a [Status], and the controller sends a [Policy] whenever the reported one is out of date. It travels as a command,
// because a joining machine must not wait for a push. An older controller ignores the status, and an older host reports none.
//
// NAT can hide the address from which a node connects. The controller therefore also admits the source of the node's join request, and
// later that of its last call of nodes/admit. The host makes that call whenever its connection to the broker or its addresses change.
package admission

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// InventoryKey is the key of a [Status] in a report's inventory.
const InventoryKey = "admission"

// MaxAddresses limits [Status.Addresses].
const MaxAddresses = 32

// Status is the host's side of the exchange.
type Status struct {
	Version int64  `json:"version,omitempty"` // of the host's policy
	Digest  string `json:"digest,omitempty"`
	// LocalOnly is set if neither the node nor its servers have an address for other machines. It then needs no policy.
	LocalOnly bool         `json:"localOnly,omitempty"`
	Addresses []netip.Addr `json:"addresses,omitempty"`
	Ports     []uint16     `json:"ports,omitempty"`  // of its internal servers
	Serves    bool         `json:"serves,omitempty"` // it has such a server or a controller, and so needs [Policy.Admitted]
	Problem   string       `json:"problem,omitempty"`
}

// Policy is the controller's side.
type Policy struct {
	Version  int64          `json:"version"` // commands can overtake each other
	Closed   bool           `json:"closed"`
	Admitted []netip.Prefix `json:"admitted,omitempty"`
	// Controllers and Fingerprint specify where to call nodes/admit.
	Controllers []string `json:"controllers,omitempty"`
	Fingerprint string   `json:"fingerprint,omitempty"`
}

// Digest identifies the policy's contents, without its version.
func (p Policy) Digest() string {
	return schema.Digest(fmt.Appendln(nil, p.Closed, p.Admitted, p.Controllers, p.Fingerprint))
}

// Update delivers a [Policy].
var Update = command.Kind{
	Name: "network.admission", Lane: command.LaneControl, RetrySafe: true, AnyProtocol: true, Timeout: time.Minute, Payload: Policy{},
}

// Claim returns the message that a node signs to be admitted from an address. A copy is useless from any other.
func Claim(mesh, node, source string) []byte {
	return fmt.Appendf(nil, "mesh-admit/1\x00%q %q %q", mesh, node, source)
}

type sourceKey struct{}

// WithSource returns a context for the request of the client at remote, which is an address and a port.
func WithSource(ctx context.Context, remote string) context.Context {
	client, _ := netip.ParseAddrPort(remote)
	return context.WithValue(ctx, sourceKey{}, client.Addr().Unmap().WithZone(""))
}

// Source returns the address of a request's client. It is invalid for a call inside the controller.
func Source(ctx context.Context) netip.Addr {
	source, _ := ctx.Value(sourceKey{}).(netip.Addr)
	return source
}
