package host_test

import (
	"os"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestConsumerWaitsForTheReceiptOfItsGrant(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	resources := []schema.Resource{
		{ID: "db/receipts", Type: schema.TypeDirectory, Path: "/srv/grants/receipts"},
		fileResource("db/grant.sql.web.n1.1", "/srv/grants/web.n1.1.json", "superseded"),
		fileResource("db/grant.sql.web.n1.2", "/srv/grants/web.n1.2.json", "login"),
		fileResource("web/started", "/srv/started", ""),
	}
	exists := func(path string) bool {
		_, err := os.Stat(n.localPath(path))
		return err == nil
	}
	respond := func(refusal string) {
		receipt := encodeJSON(t, schema.Receipt{Digest: schema.Digest([]byte("login")), Error: refusal})
		check(t, os.WriteFile(n.localPath("/srv/grants/receipts/web.n1.2.json"), receipt, 0o600))
	}
	result := make(chan string, 1)
	go func() {
		outcome, cause := n.apply(resources...)
		result <- outcome + cause
	}()
	eventually(t, "the grant is written", func() bool { return exists("/srv/grants/web.n1.2.json") })
	assertEqual(t, "consumer started before the receipt", exists("/srv/started"), false)
	respond("")
	assertEqual(t, "outcome", <-result, host.OutcomeApplied)

	respond("no such database")
	n.applyExpecting(host.OutcomeFailed, "the provider refused: no such database", resources...)
}

func TestRefusedGrantPostponesOnlyItsConsumer(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	receipts := schema.Resource{ID: "db/receipts", Type: schema.TypeDirectory, Path: "/srv/grants/receipts"}
	n.mustApply(receipts, fileResource("web/credential.sql", "/srv/login", "old"))
	grant := schema.GrantID{Provider: "db", Provision: "sql", Consumer: "web", Node: n.name, Serial: 2}
	for _, c := range []struct{ refusal, outcome, login string }{
		{"no such database", host.OutcomeFailed, "old"},
		{"", host.OutcomeApplied, "new"},
	} {
		receipt := encodeJSON(t, schema.Receipt{Digest: schema.Digest([]byte("new")), Error: c.refusal})
		check(t, os.WriteFile(n.localPath("/srv/grants/receipts/web.json"), receipt, 0o600))
		n.apply(receipts, fileResource(grant.String(), "/srv/grants/web.json", "new"), fileResource("web/credential.sql", "/srv/login", "new"))

		login, err := os.ReadFile(n.localPath("/srv/login"))
		check(t, err)
		assertEqual(t, "the consumer's login", string(login), c.login)
		modules := reportedInventory[map[string]schema.ModuleStatus](n, schema.InventoryModules)
		assertEqual(t, "the consumer's outcome", modules["web"].Outcome, c.outcome)
		assertEqual(t, "the provider's outcome", modules["db"].Outcome, host.OutcomeApplied)
		assertEqual(t, "the refusal is reported", modules["db"].RefusedGrants["web"] != "", c.refusal != "")
	}
}

func TestGrantIsRefusedIfTheRunningProviderWouldIgnoreItsWish(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	receipts := schema.Resource{ID: "db/receipts", Type: schema.TypeDirectory, Path: "/srv/grants/receipts"}
	n.mustApply(receipts)
	id := schema.GrantID{Provider: "db", Provision: "sql", Consumer: "web", Node: n.name, Serial: 1}
	grant := encodeJSON(t, schema.Grant{Wishes: map[string]string{schema.WishDatabases: "queue"}})
	check(t, os.WriteFile(n.localPath("/srv/grants/receipts/web.json"), encodeJSON(t, schema.Receipt{Digest: schema.Digest(grant)}), 0o600))
	n.apply(receipts, fileResource(id.String(), "/srv/grants/web.json", string(grant)))
	refusal := reportedInventory[map[string]schema.ModuleStatus](n, schema.InventoryModules)["db"].RefusedGrants["web"]
	assertEqual(t, "the refusal", refusal,
		id.String()+`: the provider refused: the running version does not support "databases"; upgrade it with mesh deploy db`)
}
