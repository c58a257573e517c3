package routing_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestLongPasswordsProtectAModuleAndItsPreviews(t *testing.T) {
	const first, second, forPreviews = "first-password", "second-password", "previews-password"
	m := newMesh(t)
	ca, shop := m.routeCA(), api.RouteSelector{Target: "shop"}
	protect := func(selector api.RouteSelector, password string, wantPending ...string) {
		t.Helper()
		out := reconciletest.Do(m.Mesh, api.RouteProtect, api.RouteProtectIn{RouteSelector: selector, User: "team", Password: password})
		if !slices.Equal(out.Pending, wantPending) {
			t.Errorf("pending = %q, want %q", out.Pending, wantPending)
		}
	}
	wantProtected := func(host, password string) {
		t.Helper()
		for _, n := range m.nodes {
			_, err := n.get(host, ca)
			wantError(t, err, "401")
		}
		m.mustServe("team:"+password+"@"+host, ca)
	}
	m.Source("shop", "1")
	m.build("shop", shopHost, "")
	m.deploy("ingress", "n2", "n3")
	open := m.deploy("shop", "n1")

	t.Log("a preview is protected from its first deploy, and production stays open")
	protect(api.RouteSelector{Target: "shop", Previews: true}, forPreviews)
	m.deploy(m.buildPreview("preview-a"), "n2")
	wantProtected("shop-preview-a.localhost", forPreviews)
	m.mustServe(shopHost, ca)

	t.Log("a password needs a deploy, survives a rollback, and changes without a deploy")
	protect(shop, first, "shop")
	m.build("shop", shopHost, "/")
	m.deploy("shop")
	wantProtected(shopHost, first)
	m.finish(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback, To: open.ID}))
	wantProtected(shopHost, first)
	protect(shop, second)
	m.await("every ingress has the new password", func() bool { _, err := m.served("team:"+second+"@"+shopHost, ca); return err == nil })
	_, err := m.served("team:"+first+"@"+shopHost, ca)
	wantError(t, err, "401")
	for _, password := range []string{first, second, forPreviews} {
		m.wantNotInDatabase(password)
	}

	t.Log("a removed password applies until the next deploy")
	if got := reconciletest.Do(m.Mesh, api.RouteUnprotect, shop).Pending; !slices.Equal(got, []string{"shop"}) {
		t.Errorf("pending = %q, want shop", got)
	}
	m.prune()
	protect(api.RouteSelector{Target: reconciletest.Repository, Previews: true}, first)
	m.await("every ingress has a newer table", func() bool { _, err := m.served("team:"+first+"@shop-preview-a.localhost", ca); return err == nil })
	wantProtected(shopHost, second)
	m.deploy("shop")
	m.mustServe(shopHost, ca)

	t.Log("a module's password is removed with it")
	protect(shop, first, "shop")
	m.remove("shop")
	var stored int
	err = m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.kept_secrets WHERE name LIKE '%password/%'`).Scan(&stored)
	if listed := reconciletest.Do(m.Mesh, api.RouteList, api.None{}).Passwords; err != nil || stored != 1 || len(listed) != 1 || !listed[0].Previews {
		t.Errorf("passwords = %+v with %d hashes, %v, want only that of the previews", listed, stored, err)
	}
}
