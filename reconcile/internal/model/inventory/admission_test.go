package inventory

import (
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
)

func TestUpgradedMeshClosesItsPortsOnceNodesHaveConfirmed(t *testing.T) {
	t.Parallel()
	at := slices.IndexFunc(Migrations(), func(m store.Migration) bool { return m.Name == "inventory/0395_admission" })
	pool := migratedStore(t, slices.Insert(Migrations(), at, store.Migration{
		Name: "test/0001_node", SQL: `INSERT INTO nodes (name, address, identity, sealing_key, fingerprint) VALUES ('n1', '', '', '', '')`,
	}))
	wantClosed := func(when string, status *admission.Status, want bool) {
		t.Helper()
		s := accessState{nodes: []nodeAccess{{Name: "n1", status: status}}}
		if err := pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error { return s.closeUpgradedPorts(t.Context(), tx) }); err != nil {
			t.Fatal(err)
		}
		if closed, err := arePortsClosed(t.Context(), pool); closed != want || s.common.Closed != want || err != nil {
			t.Errorf("%s: stored as closed = %t, sent as closed = %t, %v; want %t", when, closed, s.common.Closed, err, want)
		}
	}
	wantClosed("with the earlier host", nil, false)
	wantClosed("with the upgraded host", &admission.Status{}, true)
	if _, err := pool.Exec(t.Context(), `INSERT INTO mesh.open_ports DEFAULT VALUES`); err != nil {
		t.Fatal(err)
	}
	wantClosed("after an operator has opened them", &admission.Status{}, false)
	var mesh compose.Mesh
	if err := addDefaults(t.Context(), pool, &mesh); !mesh.RefusePlaintext || err != nil {
		t.Errorf("refuses plaintext = %t, %v; want true", mesh.RefusePlaintext, err)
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
