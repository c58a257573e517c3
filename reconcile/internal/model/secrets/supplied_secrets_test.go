package secrets_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

const licence = "line one\nline two\n\x00canary-licence\n"

// newMeshWithLicenceSecret returns a mesh in which node n1 runs the modules "web" and "shop". The "shop"
// module declares a secret named "licence", whose value an operator must supply.
func newMeshWithLicenceSecret(t *testing.T) (m *controller, n *fakeHost, declaration schema.Declaration) {
	t.Helper()
	m = newController(t)
	n = m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(
		newManifest("shop", "1", func(m *schema.Manifest) { withSecret("licence", true)(m); withSecret("salt", false)(m) }),
		newManifest("web", "1", nil),
	)
	m.Assign("shop", "n1")
	m.Assign("web", "n1")
	m.setLicenceSecret()
	m.PlanAndPush("n1")
	declaration = n.NextDeclaration()
	n.ReportApplied(declaration)
	return m, n, declaration
}

func (m *controller) setLicenceSecret() {
	m.t.Helper()
	mustCall(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "licence", Node: "n1", Value: []byte(licence)})
}

func (m *controller) secretInfo(name string) api.SecretInfo {
	m.t.Helper()
	secrets := mustCall(m, api.SecretList, api.None{}).Secrets
	at := slices.IndexFunc(secrets, func(s api.SecretInfo) bool { return s.Name == name })
	if at < 0 {
		m.t.Fatalf("no secret %s in %+v", name, secrets)
	}
	return secrets[at]
}

func TestGivenSecretSurvivesPushes(t *testing.T) {
	m, n, declaration := newMeshWithLicenceSecret(t)
	for _, version := range []string{"2", "3"} {
		if value := n.UnsealFile(declaration, "shop/secret.licence"); string(value) != licence {
			t.Errorf("licence in generation %d = %q, want the supplied value", declaration.Generation, value)
		}
		m.RecordBuilds(newManifest("shop", version, withSecret("licence", true)))
		m.PlanAndPush("n1")
		declaration = n.WaitForDeclarationAfter(declaration)
		n.ReportApplied(declaration)
	}
	m.ExpectNotInDatabase([]byte("canary-licence"))
}

func TestGivenSecretIsNotRegeneratedAfterRejoin(t *testing.T) {
	m, n, declaration := newMeshWithLicenceSecret(t)
	given := m.secretInfo("licence")
	m.rejoin(n)
	pushed := m.PlanAndPush("n1")
	if len(pushed.Blocked) != 1 || pushed.Blocked[0].Module != "shop" || pushed.Blocked[0].Reason != "SecretNotUsable" {
		t.Errorf("blocked = %+v, want shop with SecretNotUsable", pushed.Blocked)
	}
	if after := n.WaitForDeclarationAfter(declaration); hasResource(after, "shop/secret.licence") ||
		hasResource(after, "shop/run") || !hasResource(after, "web/run") {
		t.Error("declaration must include web and omit shop and its licence")
	}
	if now := m.secretInfo("licence"); now.Usable || now.Origin != "given" || !now.Made.Equal(given.Made) {
		t.Errorf("secret = %+v, want the unusable one supplied at %s", now, given.Made)
	}
}

func TestBuilderIsBlockedAfterRejoinUntilReissued(t *testing.T) {
	m := newController(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("builder", "1", withSecret("broker", true)), newManifest("web", "1", nil))
	m.Assign("builder", "n1")
	m.Assign("web", "n1")
	mustCall(m, api.BuilderIssue, api.NodeRef{Node: "n1"})
	m.PlanAndPush("n1")
	declaration := n.NextDeclaration()
	before := n.UnsealFile(declaration, "builder/secret.broker")
	n.ReportApplied(declaration)

	m.rejoin(n)
	for range 5 {
		pushed := m.PlanAndPush("n1")
		if len(pushed.Blocked) != 1 || !strings.Contains(pushed.Blocked[0].Message, `"broker"`) || pushed.Blocked[0].Remedy != "mesh builder issue --node n1" {
			t.Fatalf("blocked = %+v, want the builder's broker secret", pushed.Blocked)
		}
	}
	declaration = n.WaitForDeclarationAfter(declaration)
	n.ReportApplied(declaration)
	mustCall(m, api.BuilderIssue, api.NodeRef{Node: "n1"})
	if pushed := m.PlanAndPush("n1"); len(pushed.Blocked) > 0 {
		t.Fatalf("blocked after reissue = %+v, want none", pushed.Blocked)
	}
	if declaration = n.WaitForDeclarationAfter(declaration); !hasResource(declaration, "builder/run") ||
		bytes.Equal(n.UnsealFile(declaration, "builder/secret.broker"), before) {
		t.Error("declaration after reissue must include the builder with a new credential")
	}
}

func TestRejoinRecreatesOnlyGeneratedSecrets(t *testing.T) {
	m, n, first := newMeshWithLicenceSecret(t)
	salt := n.UnsealFile(first, "shop/secret.salt")
	m.rejoin(n)
	blocked := m.PlanNode("n1").Blocked
	if len(blocked) != 1 || !strings.Contains(blocked[0].Message, `"licence"`) || blocked[0].Remedy != "mesh secret give shop licence --node n1" {
		t.Fatalf("blocked = %+v, want shop's licence secret", blocked)
	}
	if !m.secretInfo("salt").Usable || m.secretInfo("licence").Usable {
		t.Error("after a rejoin, salt must be usable and licence unusable")
	}
	m.setLicenceSecret()
	m.PlanAndPush("n1")
	after := n.WaitForDeclarationAfter(first)
	if string(n.UnsealFile(after, "shop/secret.licence")) != licence || !hasResource(after, "shop/run") {
		t.Error("supplying the licence again did not unblock shop")
	}
	if bytes.Equal(n.UnsealFile(after, "shop/secret.salt"), salt) {
		t.Error("the generated secret still has the previous machine's value")
	}
}
