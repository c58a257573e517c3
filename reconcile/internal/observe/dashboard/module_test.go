package dashboard_test

import (
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestModulePageShowsAddressProcessesAndPushPolicy(t *testing.T) {
	t.Parallel()
	m, base := reconciletest.Seeded(t, 3, 1), "/modules/"+liveModule
	root := signIn(m, "root", admin)
	root.get(base).wantText(`id="site" href="https://`+liveModule+`.example.org`, `id="process-`+reconciletest.SeededNode(0)+`/run"`, "run × 1")
	root.fill(base+"/processes", "count-run", "1").wantText("no count has changed")
	root.fill(base+"/scale", "count-run", "101").wantStatus(http.StatusBadRequest).wantText("from 0 to 100")

	root.get(base+"/settings").wantText("New commits wait for an operator", base+"/auto")
	root.confirm(root.fill(base+"/auto", "mode", api.AutoDeploy).wantText("every module of the repository")).wantText("New commits are built and deployed")
}

func TestRevealShowsAVariableOnlyOnConfirmation(t *testing.T) {
	t.Parallel()
	root := signIn(reconciletest.Seeded(t, 1, 1), "root", admin)
	base := "/modules/" + liveModule
	root.submit(root.fill(base+"/config/set", "name", "TOKEN", "value", "hunter2"+markup)).wantStatus(http.StatusSeeOther)
	plan := root.get(root.get(base + "/settings").linkWith("/reveal")).wantNoText("hunter2")
	root.submit(plan).wantText("hunter2").wantNoText(markup)
	root.get("/audit").wantText("config/get").wantNoText("hunter2")
}

func asIngress(m *schema.Manifest) {
	m.Provides = []schema.Provision{{Name: schema.IngressProvision, Scope: "node"}}
}

func withRoute(m *schema.Manifest) {
	m.Resources[0].Routes = []schema.Route{{Host: m.Module + ".example.org", Port: 8080}}
}

func TestRoutePasswordIsSetAndRemoved(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("ingress", "Add the ingress", 0, asIngress), m.commit("shop", "Open the shop", 0, withRoute))
	m.deploy("shop", 1)
	root := signIn(m.Mesh, "root", admin)
	const domains, password = "/modules/shop/domains", "hunter2-s3cret"
	deploy := root.confirm(root.fill(domains+"/protect", "user", "team", "password", password).wantNoText(password))
	root.get(domains).wantText("team", "open to everyone")
	root.finish(deploy)
	remove := root.get(domains).wantText("asks for a password").wantNoText(password).linkWith("/unprotect")
	root.finish(root.confirm(root.get(remove)))
	root.get(domains).wantText("open to everyone").wantNoText("team")
}

func TestRouteConditionsAreShown(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("ingress", "Add the ingress", 0, asIngress), m.commit("shop", "Open the shop", 0, withRoute), m.commit("login", "Add a sign-in", 0, withRoute))
	m.deploy("shop", 1)
	reconciletest.Do(m.Mesh, api.RouteProtect, api.RouteProtectIn{Target: "shop", Conditions: &api.RouteConditions{
		From: []string{"192.0.2.0/24", "2001:db8::/32"}, Auth: &api.RouteAuth{Module: "login", Path: "/check", Headers: []string{"X-Email"}},
	}})
	root := signIn(m.Mesh, "root", admin)
	const domains = "/modules/shop/domains"
	root.get(domains).wantText("Only from 192.0.2.0/24, 2001:db8::/32", "Sign-in through login/check, which sets X-Email", "open to everyone", "not deployed yet")
	root.finish(root.get("/modules/shop/apply"))
	root.get(domains).wantText("allowed addresses only", "asks login for a sign-in").wantNoText("open to everyone").wantNoText("not deployed yet")
}

func TestRedirectOfAnInternationalNameIsSetAndRemoved(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("ingress", "Add the ingress", 0, asIngress), m.commit("shop", "Open the shop", 0, withRoute))
	m.deploy("shop", 1)
	root := signIn(m.Mesh, "root", admin)
	const domains, name = "/modules/shop/domains", "xn--bcher-kva.example"
	redirect := func(host, target string) response {
		return root.fill(domains+"/redirect", "host", host, "target", target)
	}
	root.fill("/domains/default", "domain", "Bücher.example").wantText(name)
	root.fill(domains+"/add", "host", "Bücher.example").wantText(name)
	root.fill(domains+"/protect", "user", "team", "password", "hunter2-s3cret", "host", "Bücher.example").wantText(name)

	root.finish(root.confirm(redirect("www.Bücher.example", "https://bücher.example")))
	root.get("/modules/shop").wantText("www."+name, "redirect to https://"+name)

	redirect("old.example", "shop.example.org").wantMarked("target")
	redirect(name, "https://www."+name).wantMarked("host").wantText("leads back to")
	redirect("shop.example.org", "https://"+name).wantMarked("host").wantText("has a route in module.json")

	exported := api.StateIn{Document: reconciletest.Do(m.Mesh, api.StateExportAll, api.None{}).Document}
	remove := root.get(domains).wantText("redirects to https://" + name).linkWith("/domains/remove")
	root.finish(root.confirm(root.get(remove)))
	root.get("/modules/shop").wantNoText("redirect to")

	reconciletest.Do(m.Mesh, api.StateApply, api.StateApplyIn{StateIn: exported, Hash: reconciletest.Do(m.Mesh, api.StatePlan, exported).Hash})
	root.get(domains).wantText("redirects to https://" + name)
}
