package inventory_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestExistingMeshGainsAPublicAddress(t *testing.T) {
	m := newMesh(t, func(c *reconcile.Config) {
		c.Address = "10.0.0.1:7443"
		c.BrokerAddress = "10.0.0.1:5671"
	})
	join := func(node, address string, remote bool) (api.JoinToken, string) {
		token := m.InviteNode(api.NodeInviteIn{Node: node})
		machine := m.NewJoinRequest(token)
		machine.Address, machine.Remote = address, remote
		machine.SignAgain(t)
		account, err := pki.OpenAccount(machine.Sealing, "lab", node, mustCall(m, api.NodeJoin, machine.NodeJoinIn).Broker)
		var credential schema.Credential
		if err != nil || json.Unmarshal(account, &credential) != nil {
			t.Fatalf("open the broker credential of %s: %v", node, err)
		}
		return token, credential.URL[strings.LastIndex(credential.URL, "@")+1:] + " " + credential.Addresses
	}
	join("first", "10.0.0.1", false)
	for _, invalid := range []string{"203.0.113.1:7443", "https://example.org", "203.0.113.256", "0.0.0.0", "2001:db8::1", "a b"} {
		expectAPIError(m, api.NetworkAddress, api.NodeAddressIn{Node: "first", Public: &invalid}, api.CodeInvalidInput, invalid)
	}
	mustCall(m, api.NetworkAddress, api.NodeAddressIn{Node: "first", Public: new("mesh.example.org")})

	token, broker := join("far", "10.0.0.1", true) // its own network has the same range
	if token.URL != "https://10.0.0.1:7443" || token.Addresses != "mesh.example.org:7443" || !strings.HasPrefix(broker, "mesh.example.org:5671") {
		t.Errorf("a remote node gets %s, %q and the broker %s; want the public address too", token.URL, token.Addresses, broker)
	}
	if token, broker = join("near", "10.0.0.2", false); token.Public != "mesh.example.org:7443" || !strings.HasPrefix(broker, "10.0.0.1:5671") {
		t.Errorf("a node in the same network gets %q and the broker %s, want the local broker", token.Public, broker)
	}

	if !strings.HasSuffix(broker, " mesh.example.org:5671") {
		t.Errorf("broker = %s, want the public address as a fallback for hosts that cannot say that they are remote", broker)
	}

	declaredBroker := func(h *fakeHost) string {
		m.PlanAndPush(h.Name)
		return string(h.NextDeclaration().Host.Config[schema.ConfigBroker])
	}
	joined := m.AddNode("n9")
	joined.ConsumeDeclarations()
	if got := declaredBroker(joined); got != "" {
		t.Errorf("broker declared to a node in the same network = %s, want none", got)
	}
	mustCall(m, api.NetworkAddress, api.NodeAddressIn{Node: "n9", Remote: new(true)})
	mustCall(m, api.NetworkAddress, api.NodeAddressIn{Node: "first", Public: new("new.example.org")})
	if got := declaredBroker(joined); !strings.Contains(got, `"new.example.org:5671 10.0.0.1:5671"`) {
		t.Errorf("broker declared to a remote node = %s, want the new public address first", got)
	}

	mustCall(m, api.NetworkAddress, api.NodeAddressIn{Node: "first", Public: new("")})
	if token := m.InviteNode(api.NodeInviteIn{Node: "late"}); token.Addresses != "" {
		t.Errorf("addresses after the public one was removed = %q, want none", token.Addresses)
	}
}
