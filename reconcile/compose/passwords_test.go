package compose

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// protectedInput has a module with several routes, the added name alias.test, and one password.
func protectedInput(selector api.RouteSelector) Input {
	in := routedInput("a.test")
	in.Mesh.Manifests["a"].Document.Resources[0].Routes = []schema.Route{
		{Host: "${host}", Port: 80}, {Host: "${host}", Path: "/admin/", Port: 80}, {Host: "b.test", Path: "/admin/x", Port: 80},
		{Host: "b.test", Path: "/administer", Port: 80}, {Host: "www.test", Redirect: "https://a.test"},
	}
	in.Mesh.Domains = map[string][]api.Domain{"a": {{Module: "a", Host: "alias.test"}}}
	in.Mesh.Passwords = []api.RoutePassword{{ID: "p", RouteSelector: selector}}
	return in
}

func TestPasswordSelectsRoutes(t *testing.T) {
	t.Parallel()
	for selector, want := range map[api.RouteSelector]string{
		{Target: "a"}:                                     "a.test/ a.test/admin b.test/admin/x b.test/administer alias.test/ alias.test/admin",
		{Target: "a", Path: "/admin"}:                     "a.test/admin b.test/admin/x alias.test/admin",
		{Target: "a", Path: "/reports"}:                   "a.test/reports alias.test/reports",
		{Target: "a", Host: "a.test"}:                     "a.test/ a.test/admin alias.test/ alias.test/admin",
		{Target: "a", Host: "alias.test", Path: "/admin"}: "alias.test/admin",
		{Target: "b"}:                                     "",
		{Target: "a", Previews: true}:                     "",
	} {
		var got []string
		for _, route := range findResource(t, mustCompose(t, protectedInput(selector)).Declaration, "a/web").Routes {
			if route.PasswordID == "p" {
				got = append(got, route.Host+route.Prefix())
			}
		}
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("routes protected by %+v = %q, want %q", selector, got, want)
		}
	}
}

func TestPasswordThatCannotBeEnforcedHoldsModuleBack(t *testing.T) {
	t.Parallel()
	blocked := mustCompose(t, protectedInput(api.RouteSelector{Target: "a", Host: "b.test", Path: "/reports"})).Blocked
	if blockedReasons(blocked) != "a:RouteInvalid" || !strings.HasSuffix(blocked[0].Remedy, "mesh route unprotect a --host b.test --path /reports") {
		t.Errorf("blocked without the named route = %+v, want RouteInvalid and the command", blocked)
	}

	in := protectedInput(api.RouteSelector{Target: "a"})
	in.Mesh.Nodes[0].HostOutdated = true
	out := mustCompose(t, in)
	if blockedReasons(out.Blocked) != "a:HostOutdated" || schema.HasRoutes(out.Declaration.Resources) {
		t.Errorf("on an outdated host: blocked = %+v, resources = %q, want HostOutdated and no route", out.Blocked, resourceIDs(out.Declaration))
	}
}
