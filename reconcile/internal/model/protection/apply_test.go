package protection

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func routeTo(container, host, path string) Route {
	return Route{Host: host, Path: path, Port: 80, Container: container}
}

func stripping(r Route) Route {
	r.StripPath = true
	return r
}

func list(id, host string) Entry { return Entry{Target: "shop", Host: host, ID: id} }

func served(module string, r Route, ids string) []ServedRoute {
	r.PasswordID = ids
	return []ServedRoute{{Route: r, Module: module}}
}

func TestProtectClosesRoutesWhoseNamesChange(t *testing.T) {
	shop, staging := Subject{Module: "shop"}, Subject{Module: "shop-staging", Environment: "staging"}
	root, www := routeTo("web", "shop.test", "/"), routeTo("web", "www.test", "/")
	staff := routeTo("web", "shop.test", "/staff")
	stagingRoot := routeTo("web", "staging.shop.test", "/")
	whole, admin := entry("id-a", "", false), entry("id-a", "/admin", false)
	oldHost := Entry{Target: "shop", Host: "old.test", ID: "id-a"}
	for name, c := range map[string]struct {
		set    Set
		module Module
		want   string // the routes, each with its IDs
		held   string // why a deploy is held back
	}{
		"path of another container": {
			set:    Set{Entries: []Entry{entry("id-a", "/api/admin", false)}},
			module: Module{Subject: shop, Routes: []Route{root, routeTo("api", "shop.test", "/api")}},
			want:   "web:shop.test/= api:shop.test/api= api:shop.test/api/admin=id-a",
		},
		"path below a stripped one": {
			set:    Set{Entries: []Entry{entry("id-a", "/app/admin", false)}},
			module: Module{Subject: shop, Routes: []Route{stripping(routeTo("web", "shop.test", "/app"))}},
			want:   "web:shop.test/app=id-a", held: ErrNotSeparable.Error(),
		},
		"path of a neighbour": {
			set:    Set{Entries: []Entry{admin}},
			module: Module{Subject: shop, Routes: []Route{root}, Claims: []Claim{{"blog", "shop.test", "/admin"}}},
			want:   "web:shop.test/=id-a", held: ErrNotSeparable.Error(),
		},
		"moved path": {
			set:    Set{Entries: []Entry{admin}, Served: served("shop", routeTo("db", "shop.test", "/admin"), "id-a")},
			module: Module{Subject: shop, Routes: []Route{root, routeTo("db", "shop.test", "/db")}},
			want:   "web:shop.test/= db:shop.test/db=id-a web:shop.test/admin=id-a",
		},
		"renamed route": {
			set:    Set{Entries: []Entry{admin}, Served: served("shop", routeTo("web", "shop.test", "/admin"), "id-a")},
			module: Module{Subject: shop, Routes: []Route{root, staff}, Claims: []Claim{{"shop", "shop.test", "/"}, {"shop", "shop.test", "/admin"}}},
			want:   "web:shop.test/= web:shop.test/staff=id-a web:shop.test/admin=id-a",
		},
		"renamed route and host name": {
			set:    Set{Entries: []Entry{admin}, Served: served("shop", routeTo("web", "old.test", "/admin"), "id-a")},
			module: Module{Subject: shop, Routes: []Route{root, staff}},
			want:   "web:shop.test/= web:shop.test/staff=id-a web:shop.test/admin=id-a",
		},
		"route that an earlier version has dropped": {
			set:    Set{Entries: []Entry{admin}, Served: served("shop", routeTo("web", "shop.test", "/admin/old"), "id-a")},
			module: Module{Subject: shop, Routes: []Route{root, staff}, Claims: []Claim{{"shop", "shop.test", "/"}}},
			want:   "web:shop.test/= web:shop.test/staff= web:shop.test/admin=id-a",
		},
		"changed host name": {
			set:    Set{Entries: []Entry{oldHost}},
			module: Module{Subject: shop, Routes: []Route{root, www}, Claims: []Claim{{"shop", "www.test", "/"}}},
			want:   "web:shop.test/=id-a web:www.test/=",
		},
		"changed host name, deployed": {
			set:    Set{Entries: []Entry{oldHost}, Served: served("shop", root, "id-a")},
			module: Module{Subject: shop, Routes: []Route{root}, Claims: []Claim{{"shop", "shop.test", "/"}}},
			want:   "web:shop.test/=id-a",
		},
		"dropped host name": {
			set:    Set{Entries: []Entry{oldHost}},
			module: Module{Subject: shop, Routes: []Route{www}, Claims: []Claim{{"shop", "www.test", "/"}}},
			want:   "web:www.test/=", held: ErrNoRoute.Error(),
		},
		"a list that a rollback has moved stays": {
			set:    Set{Entries: []Entry{list("from-desk", "old.test"), list("from-office", "")}, Served: served("shop", root, "from-desk")},
			module: Module{Subject: shop, Routes: []Route{root}, Claims: []Claim{{"shop", "shop.test", "/"}}},
			want:   "web:shop.test/=from-desk",
		},
		"the host name's own list replaces a moved one": {
			set:    Set{Entries: []Entry{list("from-desk", "www.test"), list("from-own", "shop.test")}, Served: served("shop", root, "from-desk")},
			module: Module{Subject: shop, Routes: []Route{root}, Claims: []Claim{{"shop", "shop.test", "/"}}},
			want:   "web:shop.test/=from-own", held: ErrNoRoute.Error(),
		},
		"a moved list does not replace the module's": {
			set:    Set{Entries: []Entry{list("from-all", "old.test"), list("from-office", "")}},
			module: Module{Subject: shop, Routes: []Route{root}},
			want:   "web:shop.test/=from-office", held: ErrNoRoute.Error(),
		},
		"environment with its own password": {
			set:    Set{Entries: []Entry{whole, entry("from-a", "/admin", false), {Target: "shop-staging", ID: "id-own"}}},
			module: Module{Subject: staging, Routes: []Route{stagingRoot}},
			want:   "web:staging.shop.test/=id-own web:staging.shop.test/admin=id-own+from-a",
		},
		"environment with two host names": {
			set:    Set{Entries: []Entry{{Target: "shop", Host: "shop.test", ID: "id-a"}}},
			module: Module{Subject: staging, Routes: []Route{stagingRoot, routeTo("web", "staging.www.test", "/")}},
			want:   "web:staging.shop.test/=id-a web:staging.www.test/=",
		},
		"environment with a default host name": {
			set:    Set{Entries: []Entry{{Target: "shop", Host: "shop.localhost", ID: "id-a"}}},
			module: Module{Subject: staging, Routes: []Route{routeTo("web", "shop-staging.localhost", "/")}},
			want:   "web:shop-staging.localhost/=id-a",
		},
		"module renamed in an environment": {
			set:    Set{Entries: []Entry{whole}, Served: served("shop", root, "id-a")},
			module: Module{Subject: Subject{Module: "store-staging", Environment: "staging"}, Routes: []Route{stagingRoot}},
			want:   "web:staging.shop.test/=id-a", held: "without the password of shop",
		},
		"host name of another module": {
			set:    Set{Entries: []Entry{admin}, Served: served("shop", routeTo("web", "shop.test", "/admin"), "id-a")},
			module: Module{Subject: Subject{Module: "store"}, Routes: []Route{root}},
			want:   "web:shop.test/= web:shop.test/admin=id-a", held: "without the password of /admin of shop",
		},
		"shared host name": {
			set:    Set{Entries: []Entry{whole}, Served: served("shop", root, "id-a")},
			module: Module{Subject: Subject{Module: "blog"}, Routes: []Route{routeTo("web", "shop.test", "/blog")}, Claims: []Claim{{"shop", "shop.test", "/"}}},
			want:   "web:shop.test/blog=",
		},
	} {
		t.Run(name, func(t *testing.T) {
			held := api.Messages(c.set.Check(c.module, nil))
			if (held == "") != (c.held == "") || !strings.Contains(held, c.held) {
				t.Errorf("obstacles to a deploy = %q, want %q", held, c.held)
			}
			c.set.KeepsDeployed = true
			if blocked := c.set.Check(c.module, nil); len(blocked) > 0 {
				t.Errorf("obstacles to a rollback = %+v, want none", blocked)
			}
			var got []string
			for _, r := range c.set.Protect(c.module) {
				got = append(got, r.Container+":"+r.Host+r.Prefix()+"="+r.PasswordID)
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("routes = %q, want %q", got, c.want)
			}
		})
	}
}

func TestRollbackGivesANewHostNameWhatItsPagesRequireNow(t *testing.T) {
	staff := routeTo("web", "staff.test", "/")
	old := routeTo("web", "old.test", "/")
	docs := routeTo("docs", "docs.test", "/")
	for _, prefix := range []string{"id-", FromPrefix, AuthPrefix} {
		for name, c := range map[string]struct {
			routes   []Route
			hasDocs  bool // a second host name is served, with the module's entry
			isPublic bool // a second host name is served, and the module has no entry
			want     string
		}{
			"renamed":                   {routes: []Route{old}, want: "old.test=host"},
			"renamed beside another":    {routes: []Route{old, docs}, hasDocs: true, want: "old.test=host docs.test=module"},
			"both renamed":              {routes: []Route{old, routeTo("docs", "man.test", "/")}, hasDocs: true, want: "old.test=host man.test=module"},
			"container renamed too":     {routes: []Route{routeTo("app", "old.test", "/"), docs}, hasDocs: true, want: "old.test=host docs.test=module"},
			"added to the only one":     {routes: []Route{staff, old}, want: "staff.test=host old.test=host"},
			"the open one was renamed":  {routes: []Route{staff, old}, isPublic: true, want: "staff.test=host old.test="},
			"the other one was renamed": {routes: []Route{staff, routeTo("docs", "man.test", "/")}, hasDocs: true, want: "staff.test=host man.test=module"},
		} {
			t.Run(prefix+name, func(t *testing.T) {
				set := Set{
					Entries: []Entry{list(prefix+"host", "staff.test")}, Served: served("shop", staff, prefix+"host"),
					Deployed: map[string][]string{"shop": {prefix + "host"}}, KeepsDeployed: true,
				}
				module := Module{Module: "shop", Routes: c.routes, Claims: []Claim{{"shop", "staff.test", "/"}}}
				if !c.isPublic {
					set.Entries = append(set.Entries, list(prefix+"module", ""))
				}
				if c.hasDocs {
					set.Served = append(set.Served, served("shop", docs, prefix+"module")...)
					set.Deployed["shop"] = append(set.Deployed["shop"], prefix+"module")
				}
				if c.hasDocs || c.isPublic {
					module.Claims = append(module.Claims, Claim{"shop", "docs.test", "/"})
				}
				var got []string
				for _, r := range set.Protect(module) {
					got = append(got, r.Host+"="+strings.TrimPrefix(r.PasswordID, prefix))
				}
				if strings.Join(got, " ") != c.want {
					t.Errorf("routes = %q, want %q", got, c.want)
				}
			})
		}
	}
}

func TestSignInModuleWithoutItsRouteCanRollBack(t *testing.T) {
	set := Set{Entries: []Entry{{Target: "shop", ID: "auth-a", Auth: &api.RouteAuth{Module: "login"}}}}
	login, resources := Module{Module: "login"}, []schema.Resource{{ID: "login/web"}}
	if blocked := set.Check(login, resources); len(blocked) != 1 {
		t.Errorf("obstacles to a deploy = %+v, want the missing route", blocked)
	}
	set.KeepsDeployed = true
	if blocked := set.Check(login, resources); len(blocked) > 0 {
		t.Errorf("obstacles to a rollback = %+v, want none", blocked)
	}
}

func TestRollbackOfASignInModuleLeavesAtMostOneServerToAsk(t *testing.T) {
	proxy := routeTo("proxy", "login.test", "/")
	admin := routeTo("admin", "admin.test", "/")
	served := []Claim{{"login", "login.test", "/"}}
	for name, c := range map[string]struct {
		routes []Route
		claims []Claim
		want   string
	}{
		"one server":           {routes: []Route{proxy, routeTo("proxy", "www.test", "/")}, want: "login.test/ www.test/"},
		"one is asked now":     {routes: []Route{proxy, admin}, claims: served, want: "login.test/"},
		"neither is asked now": {routes: []Route{proxy, admin}},
		"both are served":      {routes: []Route{proxy, admin}, claims: append(served, Claim{"login", "admin.test", "/"})},
		"shorter and other paths": {
			routes: []Route{proxy, admin, routeTo("admin", "admin.test", "/check"), routeTo("admin", "admin.test", "/users")},
			claims: append(served, Claim{"login", "admin.test", "/"}), want: "login.test/ admin.test/users",
		},
	} {
		t.Run(name, func(t *testing.T) {
			auth := &api.RouteAuth{Module: "login", Path: "/check"}
			set := Set{Entries: []Entry{{Target: "shop", ID: "auth-a", Auth: auth}}, KeepsDeployed: true}
			var got []string
			for _, r := range set.Protect(Module{Module: "login", Routes: c.routes, Claims: c.claims}) {
				got = append(got, r.Host+r.Prefix())
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("routes = %q, want %q", got, c.want)
			}
		})
	}
}
