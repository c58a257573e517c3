package registries_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

func TestRegistryRefusesRotatedAndForgottenTokens(t *testing.T) {
	m := newRegistryMesh(t)
	digest := m.publishArchive(m.first.Client(t), "site", "1").Digest
	expect := func(name string, client *registry.Client, revoked bool) {
		t.Helper()
		waitUntil(t, "the registry has the revocations", func() bool {
			unsent, err := inventory.UnsentRevocations(t.Context(), m.Pool, 0)
			return err == nil && len(unsent) == 0
		})
		_, err := client.Manifest(t.Context(), "site", digest)
		if (err != nil) != revoked || (revoked && !strings.Contains(err.Error(), "revoked")) {
			t.Errorf("%s: err = %v, want revoked = %t", name, err, revoked)
		}
	}
	n := m.addLoopbackNode("n1")
	m.Assign("builder", "n1")
	m.PlanAndPush("n1")
	first := n.NextDeclaration()
	n.ReportApplied(first)
	_, host := m.hostRegistryClient(n, first)

	mustCall(m.mesh, api.SecretRotate, api.SecretRotateIn{Module: "builder", Name: "artifact-store"})
	m.PlanAndPush("n1")
	second := n.NextDeclaration()
	for second.Generation == first.Generation { // it was sent again
		second = n.NextDeclaration()
	}
	n.ReportApplied(second)
	if err := m.builderClient(n, second).SetRevocations(t.Context(), nil); err == nil {
		t.Error("a builder has replaced the revocations")
	}
	expect("old token", m.builderClient(n, first), true)
	expect("new token", m.builderClient(n, second), false)
	expect("host", host, false)

	mustCall(m.mesh, api.NodeForget, api.NodeRef{Node: "n1"})
	expect("forgotten builder", m.builderClient(n, second), true)
	expect("forgotten host", host, true)
}
