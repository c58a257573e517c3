package reconcile_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func (m *mesh) addOwnerAndLeaver() {
	for _, name := range []string{"owner", "leaver"} {
		mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: name, Grants: []api.Grant{{Role: "admin"}}})
	}
}

func TestNodeInvitationsEndWithTheirOperatorsAccess(t *testing.T) {
	for name, revoke := range map[string]func(*mesh){
		"removed":        func(m *mesh) { mustCall(m, api.OperatorRemove, api.OperatorRef{Name: "leaver"}) },
		"token replaced": func(m *mesh) { mustCall(m, api.OperatorRenew, api.OperatorTokenIn{Name: "leaver"}) },
	} {
		t.Run(name, func(t *testing.T) {
			m := &mesh{reconciletest.New(t, func(c *reconcile.Config) { c.Address, c.BrokerAddress = "10.0.0.7:7408", "10.0.0.7:7402" }), t}
			m.addOwnerAndLeaver()
			own := m.inviteNode(api.NodeInviteIn{Node: "n1"})
			invitation, err := api.NodeInvite.Do(t.Context(), m.As("leaver"), api.NodeInviteIn{Node: "n2"})
			if err != nil {
				t.Fatal(err)
			}
			token, err := api.ParseJoinToken(strings.Fields(invitation.Command)[1])
			if err != nil {
				t.Fatal(err)
			}
			if left := mustCall(m, api.OperatorLeftovers, api.OperatorRef{Name: "leaver"}).Leftovers; len(left) != 1 || left[0].Name != "n2" {
				t.Errorf("leftovers = %+v, want the invitation of n2", left)
			}
			revoke(m)
			if _, err := api.NodeJoin.Do(t.Context(), m, m.newJoinRequest(token).NodeJoinIn); err == nil || !strings.Contains(err.Error(), "invalid join token") {
				t.Errorf("error = %v, want a refused token", err)
			}
			mustCall(m, api.NodeJoin, m.newJoinRequest(own).NodeJoinIn)
		})
	}
}

func TestRemovalSuspendsTheBuildsOfAnUndeployedSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		deployed, replaced bool
		want               []string
	}{
		"undeployed": {want: []string{"shop"}},
		"deployed":   {deployed: true},
		"replaced":   {replaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newSnapshotLab(t)
			m := &mesh{l.Mesh, t}
			m.addOwnerAndLeaver()
			snapshot, err := api.SnapshotPut.Do(t.Context(), l.As("leaver"), l.part("theirs"))
			l.check(err)
			if c.replaced {
				mustCall(m, api.SnapshotPut, l.part("ours"))
			}
			if c.deployed {
				manifest := newManifest("shop", "1", nil)
				manifest.Source.Commit = snapshot.Commit
				m.addNode("n1")
				m.recordBuilds(manifest)
				m.assign("shop", "n1")
				m.planAndPush("n1")
			}
			mustCall(m, api.OperatorRemove, api.OperatorRef{Name: "leaver"})
			suspended, err := builds.SuspendedModules(t.Context(), l.Pool)
			l.check(err)
			left := mustCall(m, api.OperatorLeftovers, api.OperatorRef{Name: "leaver"}).Leftovers
			if !slices.Equal(suspended, c.want) || len(left) != len(c.want) {
				t.Errorf("suspended = %q and leftovers = %+v, want both for %q", suspended, left, c.want)
			}
		})
	}
}

func TestLeftoversListCredentialsLoginsAndRoutePasswords(t *testing.T) {
	l := newSnapshotLab(t)
	m := &mesh{l.Mesh, t}
	m.addOwnerAndLeaver()
	m.recordBuilds(newManifest("shop", "1", nil), newManifest("blog", "1", nil))
	check := func(_ any, err error) {
		t.Helper()
		l.check(err)
	}
	setCredentials := func(operator, host string) {
		url := "https://" + host + "/app.git"
		mustCall(m, api.RepositoryAdd, api.RepositoryAddIn{URL: url})
		check(api.RepositoryCredential.Do(t.Context(), m.As(operator), api.RepositoryCredentialIn{URL: url, Credential: schema.RepositoryCredential{Password: "token"}}))
		check(api.RepositoryHook.Do(t.Context(), m.As(operator), api.RepositoryHookIn{URL: url, Secret: "secret-of-the-hook", Rotate: true}))
		check(api.RegistryLogin.Do(t.Context(), m.As(operator), api.RegistryLoginIn{Host: host, User: "ci", Password: "token"}))
	}
	protect := func(operator string, routes api.RouteSelector) {
		check(api.RouteProtect.Do(t.Context(), m.As(operator), api.RouteProtectIn{RouteSelector: routes, User: "team", Password: "a long password"}))
	}
	setCredentials("owner", "own.test")
	setCredentials("leaver", "left.test")
	setCredentials("leaver", "replaced.test")
	setCredentials("owner", "replaced.test")
	protect("owner", api.RouteSelector{Target: "blog"})
	protect("leaver", api.RouteSelector{Target: "shop", Path: "/admin"})
	protect("leaver", api.RouteSelector{Target: "https://left.test/app.git", Previews: true})
	protect("leaver", api.RouteSelector{Target: "shop"})
	mustCall(m, api.RouteUnprotect, api.RouteSelector{Target: "shop"})

	var got []string
	for _, left := range mustCall(m, api.OperatorLeftovers, api.OperatorRef{Name: "leaver"}).Leftovers {
		got = append(got, left.Kind+": "+left.Fix)
	}
	want := []string{
		"repository: mesh repo credential 'https://left.test/app.git' --token-file FILE",
		"repository: mesh repo hook 'https://left.test/app.git' --rotate",
		"registry: mesh registry login left.test --user USER, or mesh registry logout left.test",
		"route: mesh route protect 'https://left.test/app.git' --user 'team' --previews --password-file FILE",
		"route: mesh route protect 'shop' --user 'team' --path '/admin' --password-file FILE",
	}
	if !slices.Equal(got, want) {
		t.Errorf("leftovers = %q, want %q", got, want)
	}
}
