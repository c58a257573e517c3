package inventory_test

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestHostsLearnWhichMachinesAreAdmitted(t *testing.T) {
	m := newMesh(t, controllertest.WithAddress)
	mustCall(m, api.NodeJoin, m.NewJoinRequest(m.InviteNode(api.NodeInviteIn{Node: "n1"})).NodeJoinIn)
	var policy admission.Policy
	var sequence int64
	// awaitPolicy plays the host of n1, which runs a database.
	awaitPolicy := func(want string) {
		t.Helper()
		describe := func() string { return fmt.Sprint(policy.Closed, policy.Admitted) }
		testenv.Eventually(t, time.Minute, "n1 has the policy "+want, func() bool {
			policy = admission.Policy{}
			err := m.Pool.QueryRow(t.Context(), `SELECT payload FROM mesh.commands c JOIN mesh.admissions a ON a.command = c.id`).Scan(&policy)
			if err != nil && !errors.Is(err, pgx.ErrNoRows) {
				t.Fatal(err)
			}
			status, _ := json.Marshal(admission.Status{
				Version: policy.Version, Digest: policy.Digest(), Serves: true, Ports: []uint16{5432}, Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.1")},
			})
			sequence++
			report := schema.Report{Schema: 1, Node: "n1", Epoch: 1, Sequence: sequence, Inventory: map[string]json.RawMessage{admission.InventoryKey: status}}
			m.Transact(func(tx pgx.Tx) error {
				return inventory.Report(t.Context(), m.Host.Context(), tx, report.WithProtocol(schema.Protocol))
			})
			return describe() == want
		}, describe)
	}
	awaitPolicy("true [10.0.0.1/32]")

	second := m.NewJoinRequest(m.InviteNode(api.NodeInviteIn{Node: "n2"}))
	if _, err := api.NodeJoin.Do(admission.WithSource(t.Context(), "203.0.113.2:1"), m, second.NodeJoinIn); err != nil {
		t.Fatal(err)
	}
	awaitPolicy("true [10.0.0.1/32 10.0.0.7/32 203.0.113.2/32]")

	claim := func(key ed25519.PrivateKey) api.NodeAdmitIn {
		return api.NodeAdmitIn{Node: "n2", Source: "2001:db8::2", Proof: ed25519.Sign(key, admission.Claim("lab", "n2", "2001:db8::2"))}
	}
	expectAPIError(m, api.NodeAdmit, claim(reconciletest.Key(t)), api.CodeForbidden, "not signed by node n2")
	for from, want := range map[string]bool{"[2001:db8::2]:1": true, "198.51.100.9:1": false} {
		out, err := api.NodeAdmit.Do(admission.WithSource(t.Context(), from), m, claim(second.Signing))
		failOn(t, err)
		if out.Admitted != want {
			t.Errorf("the claim from %s = %+v, want admitted = %t", from, out, want)
		}
	}
	awaitPolicy("true [10.0.0.1/32 10.0.0.7/32 2001:db8::2/128]")

	mustCall(m, api.NetworkAccessSet, api.NetworkAccessIn{Closed: new(false), Allow: []string{"192.0.2.0/24"}})
	awaitPolicy("false [10.0.0.1/32 10.0.0.7/32 192.0.2.0/24 2001:db8::2/128]")
	findings := mustCall(m, api.SystemSelfCheck, api.None{}).Findings
	if !slices.ContainsFunc(findings, func(f api.Finding) bool { return f.Check == "exposure.ports" && f.Fix == "mesh network close" }) {
		t.Errorf("findings = %+v, want the command that closes the ports", findings)
	}
	expectAPIError(m, api.NetworkAccessSet, api.NetworkAccessIn{Closed: new(true)}, api.CodeConflict, "could disconnect", "n2")
	mustCall(m, api.NetworkAccessSet, api.NetworkAccessIn{Closed: new(true), Force: true})
	awaitPolicy("true [10.0.0.1/32 10.0.0.7/32 192.0.2.0/24 2001:db8::2/128]")

	expectAPIError(m, api.NetworkAccessSet, api.NetworkAccessIn{Disallow: []string{"192.0.2.7"}}, api.CodeNotFound, "192.0.2.7")
	mustCall(m, api.NetworkAccessSet, api.NetworkAccessIn{Disallow: []string{"192.0.2.0/24"}})
	mustCall(m, api.NodeForget, api.NodeRef{Node: "n2"})
	expectAPIError(m, api.NodeAdmit, claim(second.Signing), api.CodeForbidden, "forgotten")
	awaitPolicy("true [10.0.0.1/32]")
}
