package routing_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestFailedDeploySetsItsRouteChangeAside(t *testing.T) {
	const password = "canary-of-a-deploy"
	m := newMesh(t)
	m.build("shop", "", "/")
	m.deploy("shop", "n1")
	reconciletest.Do(m.Mesh, api.DomainDefault, api.DomainDefaultIn{Domain: "example.test"})
	deploy := func(in api.DeployIn) api.Operation {
		in.Module = "shop"
		in.Build = api.DeployedBuild
		in.Retry = true
		op := reconciletest.Do(m.Mesh, api.OperationDeploy, in)
		m.await("the deploy ends", func() bool {
			op = reconciletest.Do(m.Mesh, api.OperationWatch, api.OperationWatchIn{ID: op.ID, After: op.Revision})
			return op.Done()
		})
		return op
	}
	stored := func() string {
		routes := reconciletest.Do(m.Mesh, api.RouteList, api.None{})
		conditions := slices.DeleteFunc(routes.Conditions, func(c api.RouteCondition) bool { return c.Removed })
		return fmt.Sprint(reconciletest.Do(m.Mesh, api.DomainList, api.None{}).Domains, routes.Passwords, conditions)
	}
	n1 := m.nodes[0]
	shop := api.RouteSelector{Target: "shop"}
	www := api.Domain{Module: "shop", Host: "www.example.test"}
	for _, c := range []struct {
		name   string
		change api.DeployChange
		serves string
	}{
		{"add a name", api.DeployChange{AddDomain: &www}, www.Host},
		{"remove a name", api.DeployChange{RemoveDomain: &www}, "shop.localhost"},
		{"move the default name", api.DeployChange{RemoveDomain: &api.Domain{Module: "shop", Host: "shop.localhost"}}, shopHost},
		{"protect", api.DeployChange{Protect: &api.RouteProtectIn{RouteSelector: shop, User: "team", Password: password}}, "team:" + password + "@" + shopHost},
		{"unprotect", api.DeployChange{Unprotect: &shop}, shopHost},
		{"add a list", api.DeployChange{Protect: &api.RouteProtectIn{RouteSelector: shop, Conditions: &loopback}}, shopHost},
		{"remove a list", api.DeployChange{RemoveConditions: &api.RouteConditionsRef{RouteSelector: shop, From: true}}, shopHost},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := stored()
			n1.update(func() { n1.failing = n1.declaration.Generation + 1 })
			failed := deploy(api.DeployIn{Change: &c.change})
			if after := stored(); failed.SetAside == 0 || after != before {
				t.Fatalf("operation = %+v, stored = %s, want the change set aside and %s", failed, after, before)
			}
			m.wantNotInDatabase(password)
			if op := deploy(api.DeployIn{Reapply: failed.SetAside}); op.Error != nil || stored() == before {
				t.Fatalf("error = %v, stored = %s, want the change applied", op.Error, stored())
			}
			if _, err := n1.get(c.serves, m.routeCA()); err != nil {
				t.Error(err)
			}
		})
	}
}
