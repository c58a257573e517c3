package compose

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// ${module.nodes} lists every node that has the module. A node has a private address only if it supports
// tunnels and runs a private network provider.
func TestModuleNodesReference(t *testing.T) {
	t.Parallel()
	text := "${module.nodes} ${node.private-address}"
	cluster := newManifest("cluster", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: PrivateNetwork}}
		m.Resources = []schema.Resource{{ID: "nodes", Type: schema.TypeFile, Path: "/etc/mesh/cluster/nodes.json", Content: &text}}
	})
	network := newManifest("network", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: PrivateNetwork, Scope: scopeNode}}
	})
	numbered := func(name string, number int, capabilities ...string) Node {
		n := newNode(name)
		n.Number, n.Capabilities = number, capabilities
		return n
	}
	nodes := []Node{numbered("n2", 2, schema.CapabilityTunnel), numbered("n1", 70000, schema.CapabilityTunnel),
		numbered("n3", 3), numbered("n4", 4, schema.CapabilityTunnel)}
	var assigned []Assignment
	for _, name := range []string{"n1", "n2", "n3"} {
		assigned = append(assigned, Assignment{Module: "cluster", Node: name}, Assignment{Module: "network", Node: name})
	}
	in := newInput(nodes, append(assigned, Assignment{Module: "network", Node: "n4"}), cluster, network)
	in.PublicKeys = []PublicKey{{Node: "n1", Module: "cluster", Name: "key", Key: "b25l"}, {Node: "n1", Module: "network", Name: "key", Key: "b3RoZXI="}}
	list := `[{"address":"10.0.0.1","keys":{"key":"b25l"},"node":"n1","private":"100.81.17.112"},` +
		`{"address":"10.0.0.2","node":"n2","private":"100.80.0.2"},{"address":"10.0.0.3","node":"n3"}]`
	for name, want := range map[string]string{"n2": list + " 100.80.0.2", "n3": list + " 10.0.0.3"} {
		in.Node = name
		out := mustCompose(t, in)
		if len(out.Blocked) > 0 {
			t.Fatalf("blocked = %v, want none", out.Blocked)
		}
		if got := *findResource(t, out.Declaration, "cluster/nodes").Content; got != want {
			t.Errorf("content on %s =\n%s, want\n%s", name, got, want)
		}
	}
}

// A container or service cannot listen on the node's private address until the private network's tunnel
// exists.
func TestPrivateAddressUserStartsAfterTunnel(t *testing.T) {
	t.Parallel()
	tunnel := newManifest("wireguard", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: PrivateNetwork, Scope: scopeNode}}
		m.Resources = []schema.Resource{{ID: "tunnel", Type: schema.TypeService, Exec: "/bin/tunnel"}}
	})
	web := newManifest("app", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: PrivateNetwork}}
		m.Resources = []schema.Resource{newContainer("inside", map[string]string{"AT": "${node.private-address}"}), newContainer("other", nil)}
	})
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "app", Node: "n1"}, {Module: "wireguard", Node: "n1"}}, tunnel, web)
	pushed := mustCompose(t, in).Declaration
	if after := findResource(t, pushed, "app/inside").After; !slices.Equal(after, []string{"wireguard/tunnel"}) {
		t.Errorf("app/inside: after = %v, want wireguard/tunnel", after)
	}
	if after := findResource(t, pushed, "app/other").After; len(after) > 0 {
		t.Errorf("app/other: after = %v, want none", after)
	}
	// Unassign the tunnel module. The module that needs it stays at its last pushed version, but its
	// containers must no longer wait for the tunnel to start.
	in.Mesh = newInput(in.Mesh.Nodes, in.Mesh.Assignments[:1], web).Mesh
	in.Previous = &pushed
	if after := findResource(t, mustCompose(t, in).Declaration, "app/inside").After; len(after) > 0 {
		t.Errorf("after = %v, want none once the tunnel is removed", after)
	}
}

func TestPrivateAddressIsInChosenRange(t *testing.T) {
	n := Node{Number: 258, Capabilities: []string{schema.CapabilityTunnel}, PrivateRange: netip.MustParsePrefix("10.200.0.0/16")}
	if got, want := n.privateAddress(), "10.200.1.2"; got != want {
		t.Errorf("private address = %s, want %s", got, want)
	}
}
