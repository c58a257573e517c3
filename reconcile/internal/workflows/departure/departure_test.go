package departure_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/schema"
)

// newMeshWithGitServer returns a mesh whose catalogue accepts snapshots.
func newMeshWithGitServer(t *testing.T) *mesh {
	t.Helper()
	m := newMesh(t)
	_, err := m.Pool.Exec(t.Context(), `INSERT INTO catalogue.git_servers VALUES ('127.0.0.1:1', false)`)
	failOn(t, err)
	return m
}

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
			m := newMesh(t, func(c *reconcile.Config) {
				c.Address = "10.0.0.7:7408"
				c.BrokerAddress = "10.0.0.7:7402"
			})
			m.addOwnerAndLeaver()
			own := m.InviteNode(api.NodeInviteIn{Node: "n1"})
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
			request := m.NewJoinRequest(token).NodeJoinIn
			if _, err := api.NodeJoin.Do(t.Context(), m, request); err == nil || !strings.Contains(err.Error(), "invalid join token") {
				t.Errorf("error = %v, want a refused token", err)
			}
			mustCall(m, api.NodeJoin, m.NewJoinRequest(own).NodeJoinIn)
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
			m := newMeshWithGitServer(t)
			m.addOwnerAndLeaver()
			snapshot, err := api.SnapshotPut.Do(t.Context(), m.As("leaver"), controllertest.SnapshotPart(t, "theirs"))
			failOn(t, err)
			if c.replaced {
				mustCall(m, api.SnapshotPut, controllertest.SnapshotPart(t, "ours"))
			}
			if c.deployed {
				manifest := newManifest("shop", "1", nil)
				manifest.Source.Commit = snapshot.Commit
				m.AddNode("n1")
				m.RecordBuilds(manifest)
				m.Assign("shop", "n1")
				m.PlanAndPush("n1")
			}
			mustCall(m, api.OperatorRemove, api.OperatorRef{Name: "leaver"})
			suspended, err := builds.SuspendedModules(t.Context(), m.Pool)
			failOn(t, err)
			left := mustCall(m, api.OperatorLeftovers, api.OperatorRef{Name: "leaver"}).Leftovers
			if !slices.Equal(suspended, c.want) || len(left) != len(c.want) {
				t.Errorf("suspended = %q and leftovers = %+v, want both for %q", suspended, left, c.want)
			}
		})
	}
}

func TestLeftoversListCredentialsLoginsAndRoutePasswords(t *testing.T) {
	m := newMeshWithGitServer(t)
	m.addOwnerAndLeaver()
	m.RecordBuilds(newManifest("shop", "1", nil), newManifest("blog", "1", nil))
	check := func(_ any, err error) {
		t.Helper()
		failOn(t, err)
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
