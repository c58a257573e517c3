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
