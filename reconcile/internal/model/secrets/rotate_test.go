package secrets_test

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// expectSecretReplaced checks that replacing one secret is the only change in a node's plan.
func (m *controller) expectSecretReplaced(node, resource string) {
	m.t.Helper()
	want := []api.Change{{Resource: resource, Type: schema.TypeFile, Action: "update", Detail: "secret replaced"}}
	if changes := m.PlanNode(node).Changes; !slices.Equal(changes, want) {
		m.t.Errorf("the plan of %s shows %+v, want %+v", node, changes, want)
	}
}

func TestRotateGeneratedSecret(t *testing.T) {
	m, n, before := newMeshWithLicenceSecret(t)
	if out := mustCall(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "salt", Node: "n1"}); !slices.Equal(out.Nodes, []string{"n1"}) {
		t.Errorf("affected nodes = %v, want [n1]", out.Nodes)
	}
	m.expectSecretReplaced("n1", "shop/secret.salt")
	m.PlanAndPush("n1")
	after := n.WaitForDeclarationAfter(before)
	if bytes.Equal(n.UnsealFile(after, "shop/secret.salt"), n.UnsealFile(before, "shop/secret.salt")) ||
		string(n.UnsealFile(after, "shop/secret.licence")) != licence {
		t.Error("rotation must change salt and leave licence unchanged")
	}
	rotate := func(module, name, node string) api.SecretRotateIn {
		return api.SecretRotateIn{Module: module, Name: name, Node: node}
	}
	expectAPIError(m, api.SecretRotate, rotate("shop", "licence", "n1"), api.CodeConflict, "set by an operator", "mesh secret give shop licence --node n1")
	expectAPIError(m, api.SecretRotate, rotate("shop", "other", "n1"), api.CodeNotFound, `no secret "other"`, "mesh secret ls")
	expectAPIError(m, api.SecretRotate, rotate("blog", "salt", "n1"), api.CodeNotFound, "blog is not assigned to n1")
	expectAPIError(m, api.SecretRotate, rotate("shop", "salt", "n9"), api.CodeNotFound, "shop is not assigned to n9")
}

func TestRotateCredentialUpdatesConsumerAndProvider(t *testing.T) {
	m := newController(t)
	db := m.AddNode("n1")
	n := m.AddNode("n2")
	db.ConsumeDeclarations()
	n.ConsumeDeclarations()
	m.RecordBuilds(provider, consumerManifest("shop"), consumerManifest("blog"))
	m.Assign("postgres", "n1")
	m.Assign("shop", "n2")
	m.Assign("blog", "n2")
	credential := func(d schema.Declaration, module string) (c schema.Credential) {
		t.Helper()
		if err := json.Unmarshal(n.UnsealFile(d, module+"/credential.postgresql"), &c); err != nil {
			t.Fatal(err)
		}
		return c
	}
	m.PlanAndPush("n2")
	m.PlanAndPush("n1")
	before := n.NextDeclaration()
	provided := db.NextDeclaration()
	n.ReportApplied(before)
	db.ReportApplied(provided)
	if out := mustCall(m, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "postgresql", Node: "n2"}); !slices.Equal(out.Nodes,
		[]string{"n2", "n1"}) {
		t.Errorf("affected nodes = %v, want [n2 n1]", out.Nodes)
	}
	m.expectSecretReplaced("n1", "postgres/grant.postgresql.shop.n2")
	m.expectSecretReplaced("n2", "shop/credential.postgresql")
	m.PlanAndPush("n2")
	granting := db.WaitForDeclarationAfter(provided) // the push sends the grant first
	db.ReportApplied(granting)
	after := n.WaitForDeclarationAfter(before)
	fresh := credential(after, "shop")
	if old := credential(before, "shop"); fresh.Password == old.Password || fresh.User != old.User {
		t.Error("rotation must change the password and keep the user")
	}
	if credential(after, "blog") != credential(before, "blog") {
		t.Error("rotation changed another consumer's credential")
	}
	var grant schema.Grant
	failOn(t, json.Unmarshal(db.UnsealFile(granting, "postgres/grant.postgresql.shop.n2"), &grant))
	if grant.Password != fresh.Password {
		t.Error("the provider's grant lacks the new password")
	}
	listed := mustCall(m, api.SecretList, api.None{}).Secrets
	if !slices.ContainsFunc(listed, func(s api.SecretInfo) bool {
		return s.Name == "postgresql" && s.Module == "shop" && s.Provider == "postgres@n1"
	}) {
		t.Errorf("secrets = %+v, want shop's credential from postgres@n1", listed)
	}
}
