package protection

import (
	"errors"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func entry(id, path string, removed bool) Entry {
	return Entry{Target: "shop", Path: path, ID: id, Removed: removed}
}

// pendingSet has a deployed password and list. The password has been removed since, and the list replaced and overridden.
func pendingSet() Set {
	return Set{
		Entries: []Entry{
			entry("from-admin", "/admin", false), entry("auth-new", "/admin", false),
			entry("from-loose", "", false), entry("from-strict", "", true), entry("id-old", "", true),
			{Target: "https://git.test/shop", Previews: true, ID: "id-previews"},
		},
		Deployed: map[string][]string{"shop": {"from-strict", "id-old"}},
	}
}

func TestProtectChoosesTheMostSpecificOfEachKind(t *testing.T) {
	for name, c := range map[string]struct {
		subject    Subject
		keeps      bool
		path, want string
	}{
		"deploy":                  {Subject{Module: "shop"}, false, "/", "from-loose"},
		"deploy of a path":        {Subject{Module: "shop"}, false, "/admin/x", "from-admin+auth-new"},
		"list beside a password":  {Subject{Module: "shop", PreviewOf: "https://git.test/shop"}, false, "/admin", "id-previews+from-admin+auth-new"},
		"rollback":                {Subject{Module: "shop"}, true, "/", "id-old+from-strict"},
		"rollback of a path":      {Subject{Module: "shop"}, true, "/admin", "id-old+from-strict+auth-new"},
		"rollback of another one": {Subject{Module: "blog"}, true, "/", ""},
	} {
		t.Run(name, func(t *testing.T) {
			set := pendingSet()
			set.KeepsDeployed = c.keeps
			module := Module{Subject: c.subject, Routes: []Route{{Host: "shop.test", Path: c.path, Port: 80}}}
			if got := set.Protect(module)[0].PasswordID; got != c.want {
				t.Errorf("IDs = %q, want %q", got, c.want)
			}
		})
	}
}

func TestIngressReadsTheSameIDs(t *testing.T) {
	for _, ids := range []IDs{{}, {Password: "id-a"}, {From: FromPrefix + "b"}, {"id-a", FromPrefix + "b", AuthPrefix + "c"}} {
		read := access.ParseIDs(ids.String())
		if got := (IDs{read[access.Password], read[access.From], read[access.Auth]}); got != ids || ParseIDs(ids.String()) != ids {
			t.Errorf("the ingress reads %q as %q", ids, got)
		}
	}
}

func TestForBackupOmitsWhatWouldLoosenARoute(t *testing.T) {
	if got, want := pendingSet().ForBackup("shop"), []string{"from-strict", "id-old", "auth-new"}; !slices.Equal(got, want) {
		t.Errorf("IDs = %q, want %q", got, want)
	}
	set := Set{Entries: []Entry{entry("id-a", "", false)}, Deployed: map[string][]string{"shop-staging": {"id-a"}}}
	if got := set.ForBackup("shop-staging"); !slices.Equal(got, []string{"id-a"}) {
		t.Errorf("IDs of an environment = %q, want the inherited one", got)
	}
}

func TestCheckSignInRoute(t *testing.T) {
	resources := []schema.Resource{
		{ID: "proxy", Routes: []schema.Route{{Host: "login.test", Port: 80}, {Host: "login.test", Path: "/old", Redirect: "https://a.test"}, {Host: "alias.test", Path: "/old/x", Port: 80}}},
		{ID: "provider", Routes: []schema.Route{{Host: "id.test", Path: "/realms", Port: 80}}},
	}
	for name, c := range map[string]struct {
		host, path string
		want       error
	}{
		"one container":    {"", "/check?a=/realms", nil},
		"two containers":   {"", "/realms/x", ErrAmbiguousSignInRoute},
		"chosen by name":   {"id.test", "/realms/x", nil},
		"a redirect":       {"", "/old", ErrNoSignInRoute},
		"another's name":   {"shop.test", "", ErrNoSignInRoute},
		"a similar prefix": {"id.test", "/realms2", ErrNoSignInRoute},
	} {
		t.Run(name, func(t *testing.T) {
			if err := CheckSignInRoute(api.RouteAuth{Module: "login", Host: c.host, Path: c.path}, resources); !errors.Is(err, c.want) {
				t.Errorf("error = %v, want %v", err, c.want)
			}
		})
	}
}

func TestLooseningsFollowsARemovedRouteToItsSuccessor(t *testing.T) {
	root := schema.Route{Host: "shop.test", Port: 80}
	before := []schema.Resource{{ID: "shop/web", Routes: []schema.Route{root, {Host: "shop.test", Path: "/admin", Port: 80, PasswordID: "auth-a"}}}}
	want := []api.PlanWarning{{Module: "shop", Message: "shop.test/admin loses its sign-in, so more visitors can reach it"}}
	if got := Loosenings(before, []schema.Resource{{ID: "shop/web", Routes: []schema.Route{root}}}); !slices.Equal(got, want) {
		t.Errorf("warnings = %+v, want %+v", got, want)
	}
	if got := slices.Concat(Loosenings(before, before), Loosenings(before, nil)); len(got) > 0 {
		t.Errorf("warnings for an unchanged and a removed module = %+v, want none", got)
	}
}
