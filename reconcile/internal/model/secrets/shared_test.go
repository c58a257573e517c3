package secrets_test

import (
	"bytes"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

func (m *mesh) buildWithSecret(secret schema.OwnSecret) {
	secret.Path = "/etc/key"
	m.build(schema.Manifest{Module: "shop", OwnSecrets: map[string]schema.OwnSecret{"key": secret}})
}

func (m *mesh) secretOn(node string) string {
	return string(bytes.Join(m.unseal(node, "shop/secret."), nil))
}

func (m *mesh) wantSecret(node, want string) {
	m.t.Helper()
	if got := m.secretOn(node); got != want {
		m.t.Errorf("secret on %s = %q, want %q", node, got, want)
	}
}

func TestGeneratedSharedSecretHasOneValue(t *testing.T) {
	m := newMesh(t)
	m.buildWithSecret(schema.OwnSecret{})
	m.assign("shop", "n1", "n2")
	perNode := m.secretOn("n1")
	m.buildWithSecret(schema.OwnSecret{Shared: true})
	first := m.secretOn("n1")
	m.wantSecret("n2", first)
	m.rejoin("n2")
	m.wantSecret("n2", first)
	if before := m.compose("n2").Declaration.Hash; m.compose("n2").Declaration.Hash != before {
		t.Error("composing again changed the hash")
	}

	wantRefusal(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "key", Node: "n1"}, "one value on all nodes")
	call(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "key"})
	m.wantSecret("n2", m.secretOn("n1"))
	if m.secretOn("n1") == first {
		t.Error("the rotation did not change the value")
	}
	m.buildWithSecret(schema.OwnSecret{})
	m.wantSecret("n1", perNode)
}

func TestGivenSharedSecretReachesLaterNodes(t *testing.T) {
	m := newMesh(t)
	m.buildWithSecret(schema.OwnSecret{Given: true})
	wantRefusal(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "key", Value: []byte("x")}, "--node is missing")
	m.buildWithSecret(schema.OwnSecret{Given: true, Shared: true})
	m.assign("shop", "n1")
	if got := m.compose("n1").Blocked; len(got) != 1 || got[0].Remedy != "mesh secret give shop key" {
		t.Errorf("blocked = %+v, want a request for the secret", got)
	}
	for _, value := range []string{"the first value", "the second value"} {
		call(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "key", Value: []byte(value)})
		m.assign("shop", "n2")
		m.wantSecret("n1", value)
		m.wantSecret("n2", value)
	}
	var stored []byte
	m.check(m.Context().Store.QueryRow(t.Context(), `SELECT value FROM mesh.shared_secrets WHERE version = 2`).Scan(&stored))
	if bytes.Contains(stored, []byte("second")) {
		t.Error("the secret is stored as plaintext")
	}
	m.inTx(func(tx pgx.Tx) error { return secrets.DeleteModule(t.Context(), tx, "shop") })
	if got := call(m, api.SecretList, api.None{}).Secrets; len(got) > 0 {
		t.Errorf("secrets after deleting the module = %+v, want none", got)
	}
}

func TestNewReplicaGetsThePushedSharedSecret(t *testing.T) {
	m := newMesh(t)
	m.buildWithSecret(schema.OwnSecret{Shared: true})
	m.assign("shop", "n1")
	for _, node := range []string{"n2", "n3"} {
		m.asPushed = nil
		m.deployAll()
		running := m.secretOn("n1")
		for range 2 {
			call(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "key"})
		}
		m.assign("shop", node)
		m.asPushed = []string{"shop"}
		m.wantSecret(node, running)
	}
	if got := call(m, api.SecretList, api.None{}).Secrets; len(got) != 1 {
		t.Errorf("secrets = %+v, want one", got)
	}
}
