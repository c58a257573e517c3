package inventory

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/network/admission"
)

func TestUpgradedMeshKeepsItsPortsOpen(t *testing.T) {
	t.Parallel()
	at := slices.IndexFunc(Migrations(), func(m store.Migration) bool { return m.Name == "inventory/0395_admission" })
	pool := migratedStore(t, slices.Insert(Migrations(), at, store.Migration{
		Name: "test/0001_node", SQL: `INSERT INTO nodes (name, address, identity, sealing_key, fingerprint) VALUES ('n1', '', '', '', '')`,
	}))
	if closed, err := arePortsClosed(t.Context(), pool); closed || err != nil {
		t.Errorf("closed = %t, %v; want open ports", closed, err)
	}
	var mesh compose.Mesh
	if err := addDefaults(t.Context(), pool, &mesh); mesh.RefusePlaintext || err != nil {
		t.Errorf("refuses plaintext = %t, %v; want false", mesh.RefusePlaintext, err)
	}
}

func TestPolicyOmitsAddressesThatBelongToOtherMachines(t *testing.T) {
	s := accessState{common: admission.Policy{Closed: true}, nodes: []nodeAccess{
		{Name: "first", Address: "10.0.0.1", PublicAddress: "mesh.example.org", resolved: []string{"203.0.113.1"}, status: &admission.Status{Serves: true}},
		{Name: "moved", Address: "10.0.0.2", status: &admission.Status{Addresses: parseAddresses("10.0.0.3", "2001:db8::3")}},
		{Name: "remote", Address: "10.0.0.4", Remote: true, source: "203.0.113.4"},
	}}
	policy, _ := s.outdatedPolicy(s.nodes[0])
	if got, want := fmt.Sprint(policy.Admitted), "[10.0.0.1/32 10.0.0.3/32 203.0.113.1/32 203.0.113.4/32 2001:db8::3/128]"; got != want {
		t.Errorf("admitted = %s, want %s", got, want)
	}
	home := nodeAccess{Name: "home", source: "203.0.113.4", status: &admission.Status{Addresses: parseAddresses("192.168.1.2", "100.99.0.2")}}
	if got, want := fmt.Sprint(home.sources(compose.Node{Name: "rented", Address: "203.0.113.1"})), "[203.0.113.4/32]"; got != want {
		t.Errorf("a server with a public address admits %s, want %s", got, want)
	}
}
