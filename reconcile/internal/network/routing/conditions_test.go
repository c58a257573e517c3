package routing_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const loginHost = "login.example.test"

var (
	shopRoutes = api.RouteSelector{Target: "shop"}
	// The tests' client is on the loopback.
	elsewhere = api.RouteConditions{From: []string{"192.0.2.0/24"}}
	loopback  = api.RouteConditions{From: []string{"192.0.2.0/24", "127.0.0.0/8"}}
	viaLogin  = api.RouteConditions{Auth: &api.RouteAuth{Module: "login", Headers: []string{"X-Email"}}}
)

func (m *mesh) restrict(routes api.RouteSelector, conditions api.RouteConditions) api.RoutePasswordOut {
	m.T.Helper()
	return reconciletest.Do(m.Mesh, api.RouteProtect, api.RouteProtectIn{RouteSelector: routes, Conditions: &conditions})
}

// awaitResponse waits until every ingress answers with a status. A release does not wait for the tables of all steps.
func (m *mesh) awaitResponse(host, status string) {
	m.T.Helper()
	ca := m.routeCA()
	for _, n := range m.nodes {
		m.await(n.Name+" answers "+status, func() bool {
			_, err := n.get(host, ca)
			if err == nil && status != "200" {
				m.T.Fatalf("%s serves %s, want %s", n.Name, host, status)
			}
			return err == nil || strings.Contains(err.Error(), "response = "+status)
		})
	}
}

func (m *mesh) wantPending(modules ...string) {
	m.T.Helper()
	if got := reconciletest.Do(m.Mesh, api.RouteList, api.None{}).Pending; !slices.Equal(got, modules) {
		m.T.Errorf("modules with undeployed protection = %q, want %q", got, modules)
	}
}

func (m *mesh) release(in api.ReleaseIn) api.Release {
	m.T.Helper()
	in.Module = "shop"
	return m.finish(reconciletest.Do(m.Mesh, api.ReleaseStart, in))
}

func (m *mesh) planWarnings() string {
	return fmt.Sprint(reconciletest.Do(m.Mesh, api.ReleasePreview, api.ReleaseIn{Module: "shop"}).Warnings)
}

func TestLongOnlyADeployLoosensARoute(t *testing.T) {
	const password = "a-long-password"
	m := newMesh(t)
	m.build("shop", shopHost, "")
	m.deploy("ingress", "n2", "n3")
	open := m.deploy("shop", "n1")
	n1 := m.nodes[0]
	n1.mu.Lock()
	openGeneration := n1.declaration.Generation
	n1.mu.Unlock()

	document := api.StateIn{File: "mesh.json", Document: []byte(`{"schema": 1, "allowed-addresses": [{"target": "shop", "from": ["192.0.2.7"]}]}`)}
	if got := fmt.Sprint(reconciletest.Do(m.Mesh, api.StatePlan, document).Notes); !strings.Contains(got, "shop keep their present protection until") {
		t.Errorf("notes of an apply = %s, want that shop needs a deploy", got)
	}
	if got := m.restrict(shopRoutes, elsewhere).Pending; !slices.Equal(got, []string{"shop"}) {
		t.Errorf("pending = %q, want shop", got)
	}
	reconciletest.Do(m.Mesh, api.RouteProtect, api.RouteProtectIn{RouteSelector: shopRoutes, User: "team", Password: password})
	m.wantPending("shop")
	m.build("shop", shopHost, "/")
	second := m.deploy("shop")
	m.wantPending()
	m.release(api.ReleaseIn{Manifest: open.Manifest}) // a build that ran without protection, as in a promotion
	withLogin := "team:" + password + "@" + shopHost
	m.awaitResponse(withLogin, "403")

	t.Log("a looser list and a removed password stay pending")
	reviewed := reconciletest.Do(m.Mesh, api.ReleasePreview, api.ReleaseIn{Module: "shop"})
	m.restrict(shopRoutes, loopback)
	reconciletest.Do(m.Mesh, api.RouteUnprotect, shopRoutes)
	_, err := api.ReleaseStart.Do(t.Context(), m, api.ReleaseIn{Module: "shop", Hash: reviewed.Hash})
	wantError(t, err, "changed")
	for _, c := range []struct {
		name string
		run  func()
	}{
		{"rollback", func() { m.release(api.ReleaseIn{Kind: api.ReleaseRollback, To: open.ID}) }},
		{"scale", func() { m.assign("shop", "n2"); m.release(api.ReleaseIn{Kind: api.ReleaseScale}) }},
		{"stop and start", func() {
			m.release(api.ReleaseIn{Kind: api.ReleaseScale, Stopped: new(true)})
			m.release(api.ReleaseIn{Kind: api.ReleaseScale, Stopped: new(false)})
		}},
		{"leave every node and return", func() {
			for _, node := range []string{"n1", "n2"} {
				reconciletest.Do(m.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: node})
			}
			m.release(api.ReleaseIn{Kind: api.ReleaseScale})
			m.await("its routes are gone", func() bool { return len(reconciletest.Do(m.Mesh, api.RouteList, api.None{}).Routes) == 0 })
			m.prune()
			m.assign("shop", "n1")
			m.release(api.ReleaseIn{Kind: api.ReleaseScale})
		}},
		{"rollback of the node", func() {
			m.release(api.ReleaseIn{Kind: api.ReleaseRollback, To: second.ID})
			in := api.RollbackIn{Node: "n1", To: openGeneration}
			in.Hash = reconciletest.Do(m.Mesh, api.DeliveryRollbackPlan, in).Plan.Hash
			generation := reconciletest.Do(m.Mesh, api.DeliveryRollback, in).Nodes[0].Generation
			m.await("the node has the rollback", func() bool {
				n1.mu.Lock()
				defer n1.mu.Unlock()
				return n1.declaration.Generation >= generation
			})
		}},
	} {
		t.Log(c.name)
		c.run()
		m.prune()
		m.awaitResponse(withLogin, "403")
		if route := reconciletest.Do(m.Mesh, api.RouteList, api.None{}).Routes[0]; !route.Protected || !route.Restricted {
			t.Fatalf("route after %s = %+v, want the password and the list", c.name, route)
		}
		m.wantPending("shop")
	}

	warnings := m.planWarnings()
	for _, want := range []string{shopHost + "/ loses its password", shopHost + "/ gets another list of allowed addresses"} {
		if !strings.Contains(warnings, want) {
			t.Errorf("warnings = %s, want %q", warnings, want)
		}
	}
	m.deploy("shop")
	m.awaitResponse(shopHost, "200")
	m.wantPending()
}

func TestLongDrainDoesNotOpenTheRouteOfAModuleThatStays(t *testing.T) {
	m := newMesh(t)
	m.Hold(reconciletest.Result(reconciletest.Manifest("shop", "1", func(manifest *schema.Manifest) {
		manifest.Resources[0].Routes = []schema.Route{{Host: shopHost, Port: m.appPort}}
		manifest.Provides = []schema.Provision{{Name: "orders", Scope: "mesh", Port: 7000}}
	})), reconciletest.Result(reconciletest.Manifest("mailer", "1", func(manifest *schema.Manifest) {
		manifest.Requires = []schema.Requirement{{Name: "orders"}}
	})))
	m.restrict(shopRoutes, elsewhere)
	m.deploy("shop", "n1")
	m.deploy("mailer", "n2")
	reconciletest.Do(m.Mesh, api.RouteRemoveConditions, api.RouteConditionsRef{RouteSelector: shopRoutes, From: true})
	op := reconciletest.Do(m.Mesh, api.OperationDrain, api.NodeDrainIn{Node: "n1"})
	m.await("the drain ends", func() bool {
		op = reconciletest.Do(m.Mesh, api.OperationWatch, api.OperationWatchIn{ID: op.ID, After: op.Revision})
		return op.Done()
	})
	if route := reconciletest.Do(m.Mesh, api.RouteList, api.None{}).Routes[0]; !route.Restricted || !strings.Contains(fmt.Sprint(op.Error), "pending change") {
		t.Errorf("route = %+v, error = %v, want the list and a refusal", route, op.Error)
	}
}

func TestLongSignInModuleIsAskedAndCannotVanish(t *testing.T) {
	m := newMesh(t)
	m.Source("shop", "1")
	m.build("shop", shopHost, "")
	m.build("login", loginHost, "")
	m.deploy("ingress", "n3")
	if got := fmt.Sprint(m.restrict(shopRoutes, viaLogin).Warnings); !strings.Contains(got, "login has no deployed route") {
		t.Errorf("warnings = %s, want the missing sign-in module", got)
	}
	m.deploy("login", "n2")
	m.deploy("shop", "n1")
	m.awaitResponse(shopHost, "200") // the simulated container admits everyone

	t.Log("previews get their repository's condition")
	m.restrict(api.RouteSelector{Target: "shop", Previews: true}, elsewhere)
	m.deploy(m.buildPreview("preview-a"), "n2")
	m.awaitResponse("shop-preview-a.localhost", "403")

	_, err := api.OperationRemove.Do(t.Context(), m, api.RemoveIn{Module: "login"})
	wantError(t, err, "login checks the visitors of shop")
	m.build("login", loginHost, "/moved")
	plan := reconciletest.Do(m.Mesh, api.ReleasePreview, api.ReleaseIn{Module: "login"})
	if got := api.Messages(plan.Blocked); !strings.Contains(got, "login has no route with a port for /, which checks the visitors of shop") {
		t.Errorf("obstacles to a version without the route = %q, want its user", got)
	}

	m.finish(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "login", Kind: api.ReleaseScale, Stopped: new(true)}))
	m.awaitResponse(shopHost, "503")
	if got := fmt.Sprint(reconciletest.Do(m.Mesh, api.SystemSelfCheck, api.None{})); !strings.Contains(got, "login is stopped, so the ingress refuses all visitors of shop") {
		t.Errorf("findings = %s, want the sign-in module", got)
	}

	t.Log("a user without a node, and without the condition, no longer holds it")
	reconciletest.Do(m.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"})
	m.release(api.ReleaseIn{Kind: api.ReleaseScale})
	reconciletest.Do(m.Mesh, api.RouteRemoveConditions, api.RouteConditionsRef{RouteSelector: shopRoutes, Auth: true})
	_, err = api.OperationRemove.Do(t.Context(), m, api.RemoveIn{Module: "login"})
	if refusal, refused := errors.AsType[*api.Error](err); !refused || !strings.Contains(refusal.Remedy, "unprotect shop-preview-a --auth") {
		t.Fatalf("error while a preview has inherited the sign-in = %+v, want the command that opens it", err)
	}
	reconciletest.Do(m.Mesh, api.RouteRemoveConditions, api.RouteConditionsRef{Target: "shop-preview-a", Auth: true})
	m.deploy("shop-preview-a")
	m.remove("login")
}

func TestMigrationReleasesGuardsAndOpensNoRoute(t *testing.T) {
	m := newMesh(t)
	m.build("shop", shopHost, "")
	m.restrict(shopRoutes, elsewhere)
	m.deploy("ingress", "n2", "n3")
	m.deploy("shop", "n1")
	exec := func(sql string) {
		t.Helper()
		if _, err := m.Pool.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	wantUsers := func(table, want string) {
		t.Helper()
		var got string
		err := m.Pool.QueryRow(t.Context(), `SELECT string_agg(id || '=' || username, ' ' ORDER BY id) FROM mesh.`+table).Scan(&got)
		if err != nil || got != want {
			t.Errorf("users in %s = %q, %v; want %q", table, got, err, want)
		}
	}
	store := m.secretStore()
	for _, id := range []string{"guard", "guarded", "plain", "removed"} {
		m.Transact(func(tx pgx.Tx) error {
			return store.Put(t.Context(), tx, extension.Secret{Name: "ingress/password/" + id}, []byte("hash"))
		})
	}
	exec(`INSERT INTO mesh.route_passwords (id, previews, target, host, path, username, salt) VALUES
  ('guard', false, 'shop', 'conditions-need-a-newer-controller.mesh.invalid', '', '::', 's'),
  ('guarded', true, 'https://git.example.test/a', '', '', ':team', 's'),
  ('plain', true, 'https://git.example.test/b', '', '', 'team', 's'),
  ('removed', true, 'https://git.example.test/c', '', '', '::team', 's')`)
	const passwords = "guarded=team plain=team"
	wantUsers("operator_passwords WHERE NOT removed", passwords)

	migration, err := os.ReadFile("../../model/inventory/migrations/0616_release_guards.sql")
	if err != nil {
		t.Fatal(err)
	}
	exec(string(migration))
	wantUsers("operator_passwords WHERE NOT removed", passwords)
	m.prune()
	wantUsers("route_passwords", passwords)
	m.deploy("shop")
	m.awaitResponse(shopHost, "403")
}

func TestProtectionClosesAPublishedPort(t *testing.T) {
	m := newMesh(t)
	m.Hold(reconciletest.Result(reconciletest.Manifest("shop", "1", func(manifest *schema.Manifest) {
		manifest.Resources[0].Routes = []schema.Route{{Host: shopHost, Port: 80}}
		manifest.Resources[0].Ports = []schema.Port{{Container: 80, Host: 8080}}
	})))
	m.deploy("shop", "n1")
	m.restrict(shopRoutes, elsewhere)
	const want = "port 8080/tcp of shop/run closes"
	if got := m.planWarnings(); !strings.Contains(got, want) {
		t.Errorf("warnings of the plan = %s, want %q", got, want)
	}
}

func TestProtectionRefusesAnUnknownHostAndWarnsOfAMissingSignInModule(t *testing.T) {
	m := newMesh(t)
	m.build("shop", shopHost, "")
	m.build("login", loginHost, "")
	m.deploy("shop", "n1")

	m.restrict(shopRoutes, viaLogin)
	if got, want := fmt.Sprint(m.release(api.ReleaseIn{}).Warnings), shopHost+" answers 503"; !strings.Contains(got, want) {
		t.Errorf("warnings of the deploy = %s, want %q", got, want)
	}
	if got := m.restrict(api.RouteSelector{Target: "shop", Host: shopHost}, loopback).Warnings; len(got) > 0 {
		t.Errorf("warnings for a served host = %q, want none", got)
	}
	_, err := api.RouteProtect.Do(t.Context(), m, api.RouteProtectIn{Target: "shop", Host: "shpo.example.test", Conditions: &loopback})
	wantError(t, err, "cannot protect shpo.example.test of shop")
}

func TestIngressesGuardAPathWithoutARouteOfItsOwn(t *testing.T) {
	m := newMesh(t)
	m.build("shop", shopHost, "")
	m.deploy("ingress", "n2", "n3")
	m.deploy("shop", "n1")
	m.restrict(api.RouteSelector{Target: "shop", Path: "/admin"}, elsewhere)
	m.deploy("shop")
	m.awaitResponse(shopHost+"/admin/", "403")
	m.awaitResponse(shopHost+"//ADMIN", "403")
	m.awaitResponse(shopHost, "200")
	m.wantPending()
}
