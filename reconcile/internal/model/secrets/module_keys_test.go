package secrets_test

import (
	"crypto/ecdh"
	"encoding/base64"
	"encoding/json"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// A module has one key pair per node, and only that node can decrypt the private key. All nodes that run the
// module receive each other's public keys. Removing a node from the mesh withdraws its public key.
func TestModuleNodesSharePublicKeys(t *testing.T) {
	m := newController(t)
	one := m.AddNode("n1", schema.CapabilityTunnel)
	two := m.AddNode("n2", schema.CapabilityTunnel)
	list := "${module.nodes}"
	m.RecordBuilds(newManifest("tunnels", "1", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: "private-network", Scope: "node"}}
		m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/etc/mesh/tunnels/key", KeyPair: "x25519"}}
		m.Resources = []schema.Resource{{ID: "nodes", Type: schema.TypeFile, Path: "/etc/mesh/tunnels/nodes.json", Content: &list}}
		m.Artifacts = nil
	}))
	one.ConsumeDeclarations()
	two.ConsumeDeclarations()
	m.Assign("tunnels", "n1")
	m.PlanAndPush("n1")
	alone := one.NextDeclaration()
	m.Assign("tunnels", "n2")
	m.PlanAndPush("n2")
	m.PlanAndPush("n1")
	nodeList := func(d schema.Declaration) (nodes []schema.ModuleNode) {
		t.Helper()
		if err := json.Unmarshal([]byte(*findResource(t, d, "tunnels/nodes").Content), &nodes); err != nil {
			t.Fatal(err)
		}
		return nodes
	}
	checkKeys := func(declarations ...schema.Declaration) {
		t.Helper()
		for _, d := range declarations {
			nodes := nodeList(d)
			if len(nodes) != 2 || nodes[0].Node != "n1" || nodes[1].Node != "n2" || nodes[0].Private == "" || nodes[0].Private == nodes[1].Private {
				t.Fatalf("node list on %s = %+v, want n1 and n2 with distinct private addresses", d.Node, nodes)
			}
			for i, n := range []*fakeHost{one, two} {
				private, err := base64.StdEncoding.DecodeString(string(n.UnsealFile(declarations[i], "tunnels/secret.key")))
				if err != nil {
					t.Fatal(err)
				}
				key, err := ecdh.X25519().NewPrivateKey(private)
				if err != nil {
					t.Fatal(err)
				}
				if want := base64.StdEncoding.EncodeToString(key.PublicKey().Bytes()); nodes[i].Keys["key"] != want {
					t.Errorf("on %s, key of %s = %q, want %q", d.Node, n.Name, nodes[i].Keys["key"], want)
				}
			}
		}
	}
	first := one.WaitForDeclarationAfter(alone)
	second := two.NextDeclaration()
	checkKeys(first, second)

	out := mustCall(m, api.SecretRotate, api.SecretRotateIn{Module: "tunnels", Name: "key", Node: "n1"})
	if !slices.Equal(out.Nodes, []string{"n1", "n2"}) {
		t.Errorf("nodes affected by rotation = %v, want [n1 n2]", out.Nodes)
	}
	m.PlanAndPush("n1")
	m.PlanAndPush("n2")
	before := nodeList(first)[0].Keys["key"]
	first = one.WaitForDeclarationAfter(first)
	second = two.WaitForDeclarationAfter(second)
	checkKeys(first, second)
	if nodeList(first)[0].Keys["key"] == before {
		t.Error("rotation did not change the key pair")
	}

	mustCall(m, api.NodeForget, api.NodeRef{Node: "n2"})
	m.PlanAndPush("n1")
	if left := nodeList(one.WaitForDeclarationAfter(first)); len(left) != 1 || !slices.Equal([]string{left[0].Node}, []string{"n1"}) {
		t.Errorf("node list after forgetting n2 = %+v, want only n1", left)
	}
}

func TestNodeWithoutTunnelReportsPlainNetwork(t *testing.T) {
	m := newController(t)
	n := m.AddNode("n1")
	m.AddNode("n2")
	m.RecordBuilds(newManifest("tunnels", "1", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: "private-network", Scope: "node"}}
	}))
	m.Assign("tunnels", "n1")
	plain := func(node string) bool {
		return slices.ContainsFunc(m.Node(node).Reasons, func(r api.Reason) bool { return r.Code == "PlainNetwork" })
	}
	if !plain("n1") || plain("n2") {
		t.Errorf("PlainNetwork on n1 = %v, on n2 = %v; want true, false", plain("n1"), plain("n2"))
	}
	n.Report(func(r *schema.Report) { r.Capabilities = []string{schema.CapabilityTunnel} })
	waitUntil(t, "the node has a tunnel", func() bool { return !plain("n1") })
}
