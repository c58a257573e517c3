package inventory_test

import (
	"encoding/json"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

// networkFixture is a simulated control plane with one node, n1 at 10.0.0.1.
type networkFixture struct {
	*simulator.Simulation
	t        *testing.T
	sequence int64
}

func newNetworkFixture(t *testing.T) *networkFixture {
	t.Helper()
	f := &networkFixture{t: t, Simulation: simulator.New(t, extension.Config{Extensions: []extension.Extension{
		{Name: "inventory", Migrations: inventory.Migrations(), Catalog: extension.Catalog{Actions: []string{api.NodeList.Action}}},
		inventory.NetworkExtension(),
	}})}
	f.transact(func(tx pgx.Tx) error {
		return inventory.PutNode(t.Context(), tx, api.NodeAddIn{Name: "n1", Address: "10.0.0.1", Identity: make([]byte, 32), SealingKey: make([]byte, 32)})
	})
	return f
}

func (f *networkFixture) transact(fn func(pgx.Tx) error) {
	f.t.Helper()
	if err := f.Context().Transact(f.t.Context(), fn); err != nil {
		f.t.Fatal(err)
	}
}

// diagnose reports n1's addresses, written as INTERFACE=ADDRESS, and returns the resulting finding as text.
func (f *networkFixture) diagnose(addresses string) string {
	f.t.Helper()
	var list []schema.InterfaceAddress
	for pair := range strings.FieldsSeq(addresses) {
		name, address, _ := strings.Cut(pair, "=")
		list = append(list, schema.InterfaceAddress{Interface: name, Address: netip.MustParsePrefix(address)})
	}
	text, err := json.Marshal(list)
	if err != nil {
		f.t.Fatal(err)
	}
	f.sequence++
	report := schema.Report{Schema: 1, Node: "n1", Sequence: f.sequence, Inventory: map[string]json.RawMessage{schema.InventoryNetworks: text}}
	f.transact(func(tx pgx.Tx) error {
		return inventory.Report(f.t.Context(), f.Context(), tx, report.WithProtocol(schema.Protocol))
	})
	var found []string
	for _, finding := range f.Hosts[0].SelfCheck(f.t.Context()).Findings {
		found = append(found, finding.Severity+": "+finding.Message)
	}
	return strings.Join(found, "\n")
}

func TestDoctorNamesConflictsWithPrivateRange(t *testing.T) {
	f := newNetworkFixture(t)
	const (
		conflicts = "the private network's range 100.80.0.0/12 conflicts with "
		tailscale = conflicts + "Tailscale, which drops other traffic from 100.64.0.0/10, on node n1"
	)
	for addresses, want := range map[string]string{
		"eth0=10.0.0.1/24 mesh-private=100.80.0.1/32":          "",
		"tailscale0=100.101.2.3/32":                            "info: " + tailscale,
		"tailscale0=100.101.2.3/32 mesh-private=100.80.0.1/32": "warning: " + tailscale,
		"wwan0=100.70.0.9/10":                                  "info: " + conflicts + `100.70.0.9/10 of interface "wwan0" on node n1`,
	} {
		if got := f.diagnose(addresses); got != want {
			t.Errorf("with %s, findings = %q, want %q", addresses, got, want)
		}
	}
	if _, err := api.NetworkSet.Do(t.Context(), f, api.Network{Range: "10.200.0.0/16"}); err != nil {
		t.Fatal(err)
	}
	if got := f.diagnose("tailscale0=100.101.2.3/32 mesh-private=10.200.0.1/32"); got != "" {
		t.Errorf("after the range changed, findings = %q, want none", got)
	}
}

func TestSetPrivateRangeReachesCompositionOrChangesNothing(t *testing.T) {
	f := newNetworkFixture(t)
	for _, c := range []struct{ set, code, want string }{
		{"10.0.0.0/16", api.CodeConflict, schema.DefaultPrivateRange},
		{"10.200.0.0/16", "", "10.200.0.0/16"},
		{"10.201.0.0/24", api.CodeInvalidInput, "10.200.0.0/16"},
		{"172.28.0.0/14", "", "172.28.0.0/14"},
	} {
		refusal := &api.Error{}
		if _, err := api.NetworkSet.Do(t.Context(), f, api.Network{Range: c.set}); (err != nil && !errors.As(err, &refusal)) || refusal.Code != c.code {
			t.Errorf("set %s: error = %v, want code %q", c.set, err, c.code)
		}
		shown, err := api.NetworkShow.Do(t.Context(), f, api.None{})
		if err != nil || shown.Range != c.want {
			t.Errorf("after setting %s, range = %s, %v; want %s", c.set, shown.Range, err, c.want)
		}
		mesh, err := inventory.Mesh(t.Context(), f.Context().Store)
		if err != nil || mesh.Nodes[0].PrivateRange.String() != c.want {
			t.Errorf("after setting %s, nodes = %+v, %v; want range %s", c.set, mesh.Nodes, err, c.want)
		}
	}
}
