package dashboard_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestMistypedHostAndRemovalOfAProtectedDomainAreRefused(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("ingress", "Add the ingress", 0, asIngress), m.commit("shop", "Open the shop", 0, withRoute))
	reconciletest.Do(m.Mesh, api.DomainAdd, api.Domain{Module: "shop", Host: "staff.example.org"})
	m.deploy("shop", 1)
	root := signIn(m.Mesh, "root", admin)
	const domains = "/modules/shop/domains"
	protect := func(host string) response {
		return root.fill(domains+"/protect", "user", "team", "password", "hunter2-s3cret", "host", host)
	}
	protect("staf.example.org").wantText("cannot protect staf.example.org of shop")
	root.get(domains).wantNoText("team")

	root.finish(root.confirm(protect("staff.example.org")))
	root.submit(root.get(root.get(domains).linkWith("/domains/remove"))).wantText("mesh route unprotect shop --host staff.example.org")
	root.get(domains).wantText("staff.example.org", "asks for a password")
}
