package secrets_test

import (
	"encoding/json"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/revocation"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

func TestUnassignRevokesRegistryToken(t *testing.T) {
	m := newMesh(t)
	m.store = secrets.New(secrets.Config{Mesh: "lab", Key: make([]byte, 32), Token: func(subject string, _ bool) string { return subject }})
	m.inTx(func(tx pgx.Tx) error {
		return inventory.PutRegistry(t.Context(), tx, inventory.Registry{URL: "https://10.0.0.1:5000"})
	})
	m.build(schema.Manifest{
		Module: "builder", Requires: []schema.Requirement{{Name: "artifact-store"}}, Secrets: map[string]string{"artifact-store": "/etc/builder"},
	})
	token := func(node string) string {
		var c schema.Credential
		m.check(json.Unmarshal(m.unseal(node, "builder/")[0], &c))
		return c.Password
	}
	m.assign("builder", "n1", "n2")
	m.assign("web", "n1")
	first, other := token("n1"), token("n2")

	m.unassign("builder", "n1")
	m.unassign("web", "n1")
	m.assign("builder", "n1") // before the node is composed without it
	counts, err := inventory.TokenRevocations(t.Context(), m.Context().Store)
	m.check(err)
	for subject, want := range map[string]bool{first: true, other: false, token("n1"): false} {
		if got := revocation.Counts(counts).Revokes(subject); got != want {
			t.Errorf("token %s is revoked = %t, want %t", subject, got, want)
		}
	}
	if len(counts) != 1 || token("n1") == first {
		t.Errorf("revocations = %v, token = %s; want one revocation and a new token", counts, token("n1"))
	}
}
