package inventory_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func TestDoctorAndInvitationsPrintFirewallRules(t *testing.T) {
	m := newMesh(t, func(c *reconcile.Config) {
		c.Address = "10.0.0.7:7408"
		c.BrokerAddress = "10.0.0.7:7402"
	})
	mustCall(m, api.NodeJoin, m.NewJoinRequest(m.InviteNode(api.NodeInviteIn{Node: "n1"})).NodeJoinIn)
	sequence := int64(0)
	fixesAfter := func(status string) (fixes string) {
		sequence++
		report := schema.Report{Schema: 1, Node: "n1", Epoch: 1, Sequence: sequence, Inventory: map[string]json.RawMessage{firewall.InventoryKey: []byte(status)}}
		m.Transact(func(tx pgx.Tx) error {
			return inventory.Report(t.Context(), m.Host.Context(), tx, report.WithProtocol(schema.Protocol))
		})
		for _, finding := range mustCall(m, api.SystemSelfCheck, api.None{}).Findings {
			if strings.HasPrefix(finding.Check, "firewall.") {
				fixes += finding.Fix
			}
		}
		return fixes
	}
	const ufw = `{"tool": "ufw", "denies": true}`
	if got := fixesAfter(ufw); got != "" {
		t.Errorf("fixes for a single machine = %q, want none", got)
	}
	if notes := mustCall(m, api.NodeInvite, api.NodeInviteIn{Node: "n2"}).Notes; !strings.Contains(strings.Join(notes, "\n"), "ufw allow 7402/tcp") {
		t.Errorf("notes = %q, want the rule for the broker", notes)
	}
	m.AddNode("n2")
	for status, want := range map[string]string{
		ufw: "on n1, run: ufw allow 7402/tcp",
		`{"tool": "ufw", "denies": true, "open": [{"protocol": "tcp", "first": 7400, "last": 7410}]}`: "",
		`{"tool": "nftables", "chain": "inet a b'; reboot; '", "podman": true, "blocked": ["10.0.0.7:5432"]}`: "on n1, run: " +
			`nft 'insert rule FAMILY TABLE CHAIN iifname "podman*" ip daddr 10.0.0.7 tcp dport { 5432 } accept'` +
			" # lost at a reboot unless you also add the rules to /etc/nftables.conf",
		`{"tool": "ufw", "bridges": ["docker0", "; reboot"], "blocked": ["10.0.0.7:5432", "10.0.0.7:7404", "x"]}`: "on n1, run: " +
			"ufw prepend allow in on docker0 to 10.0.0.7 port 5432,7404 proto tcp",
		`{"engineRulesLost": true}`:                 "on n1, run: systemctl restart docker",
		`{"engineRulesLost": true, "podman": true}`: "on n1, run: podman network reload --all",
		`"malformed"`: "",
	} {
		if got := fixesAfter(status); got != want {
			t.Errorf("with %s, fixes = %q, want %q", status, got, want)
		}
	}
}
