package iam_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

type thingIn struct {
	Tenant string `json:"tenant,omitempty"`
	Thing  string `json:"thing,omitempty"`
}

var polish = api.Call[thingIn, api.None]{Group: "things", Method: "polish", Action: "mesh:things:polish", Kind: api.Mutation}

// thingsExtension returns a test extension with one API method. Depending on its input, the method is
// authorised against a tenant, a resource of type "thing", both or neither.
func thingsExtension() extension.Extension {
	return extension.Extension{
		Name: "things",
		API: func(*extension.Context) []extension.Method {
			resources := extension.OnAll(func(in thingIn) (all []extension.Resource) {
				if in.Tenant != "" {
					all = append(all, extension.Resource{Type: "tenant", ID: in.Tenant})
				}
				if in.Thing != "" {
					all = append(all, thingResource(in.Thing))
				}
				return all
			}, "tenant", "thing")
			return []extension.Method{extension.Handle(polish, extension.Options{Resources: resources}, func(
				context.Context, *extension.MethodContext, thingIn,
			) (api.None, error) {
				return api.None{}, nil
			})}
		},
		Projected: func(context.Context, *extension.Context, pgx.Tx) ([]extension.Projected, error) {
			return []extension.Projected{
				{Resource: thingResource("vase"), Tenant: "a"}, {Resource: thingResource("lamp"), Tenant: "b", Labels: map[string]string{"room": "hall"}},
			}, nil
		},
		Catalog: extension.Catalog{Actions: []string{polish.Action}, ResourceTypes: []string{"thing"}},
	}
}

func thingResource(id string) extension.Resource { return extension.Resource{Type: "thing", ID: id} }

// mesh is a simulated controller on which tests create operators and check their permissions.
type mesh struct {
	*simulator.Simulation
	t *testing.T
}

func newMesh(t *testing.T) *mesh {
	t.Helper()
	t.Parallel()
	m := &mesh{simulator.New(t, extension.Config{Extensions: []extension.Extension{iam.Extension(), thingsExtension()}}), t}
	err := m.Store.Tx(t.Context(), func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", "annas") })
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// mustCall calls a method as the administrator and fails the test on error.
func mustCall[In, Out any](m *mesh, call api.Call[In, Out], in In) Out {
	m.t.Helper()
	out, err := call.Do(m.t.Context(), m, in)
	if err != nil {
		m.t.Fatalf("%s/%s: %v", call.Group, call.Method, err)
	}
	return out
}

// mayCallTestMethod reports whether the given controller lets the holder of token call the test API method "polish".
func (m *mesh) mayCallTestMethod(host *extension.Host, token string, in thingIn) bool {
	m.t.Helper()
	request, err := http.NewRequestWithContext(m.t.Context(), http.MethodPost, "/", nil)
	if err != nil {
		m.t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	caller, err := extension.Operators{Store: m.Store}.Authenticate(request)
	if err != nil {
		return false
	}
	body := `{"tenant":"` + in.Tenant + `","thing":"` + in.Thing + `"}`
	_, err = host.Invoke(m.t.Context(), caller, "things/polish", []byte(body))
	var apiErr *api.Error
	if err != nil && (!errors.As(err, &apiErr) || apiErr.Code != api.CodeForbidden) {
		m.t.Fatal(err)
	}
	return err == nil
}

func apiErrorMessage[In, Out any](m *mesh, caller string, call api.Call[In, Out], in In) string {
	m.t.Helper()
	_, err := call.Do(m.t.Context(), m.As(extension.Caller{Name: caller}), in)
	var apiErr *api.Error
	if !errors.As(err, &apiErr) {
		m.t.Fatalf("%s/%s as %s: error = %v, want an api.Error", call.Group, call.Method, caller, err)
	}
	return apiErr.Message
}

func TestGrantsApplyOnlyWithinScope(t *testing.T) {
	m := newMesh(t)
	mustCall(m, api.RolePut, api.Role{Name: "polisher", Actions: []string{"mesh:things:*"}})
	for _, c := range []struct {
		scope   string
		allowed []thingIn
		denied  []thingIn
		name    string
	}{
		{"tenant/a", []thingIn{
			{Tenant: "a"}, {Thing: "vase"}, {Tenant: "a", Thing: "vase"},
		}, []thingIn{{Tenant: "b"}, {Thing: "lamp"}, {Tenant: "a", Thing: "lamp"}, {}}, "its tenant"},
		{"thing/lamp", []thingIn{{Thing: "lamp"}}, []thingIn{{Thing: "vase"}, {Tenant: "b"}, {}}, "itself"},
		{"label/room=hall", []thingIn{{Thing: "lamp"}}, []thingIn{{Thing: "vase"}, {}}, "its label"},
		{"", []thingIn{{}, {Tenant: "b"}, {Thing: "lamp"}}, nil, "everywhere"},
	} {
		name := "op-" + strings.ReplaceAll(c.name, " ", "-")
		token := mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: name, Grants: []api.Grant{{Role: "polisher", Scope: c.scope}}}).Token
		for _, in := range c.allowed {
			if !m.mayCallTestMethod(m.Hosts[0], token, in) {
				t.Errorf("grant with scope %q denies %+v, want allowed", c.scope, in)
			}
		}
		for _, in := range c.denied {
			if m.mayCallTestMethod(m.Hosts[0], token, in) {
				t.Errorf("grant with scope %q allows %+v, want denied", c.scope, in)
			}
		}
	}
}

// Permissions are not cached, so a change affects the next call on every controller.
func TestPermissionChangesApplyImmediately(t *testing.T) {
	m := newMesh(t)
	other := m.AddController()
	mustCall(m, api.RolePut, api.Role{Name: "polisher", Actions: []string{polish.Action}})
	token := mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "polisher"}}}).Token
	expectAllowed := func(name string, token string, want bool) {
		t.Helper()
		for _, host := range []*extension.Host{m.Hosts[0], other} {
			if got := m.mayCallTestMethod(host, token, thingIn{}); got != want {
				t.Errorf("%s: allowed = %v, want %v", name, got, want)
			}
		}
	}
	expectAllowed("with its role", token, true)
	mustCall(m, api.OperatorRevoke, api.OperatorGrantIn{Name: "max", Role: "polisher"})
	expectAllowed("without its role", token, false)
	mustCall(m, api.OperatorGrant, api.OperatorGrantIn{Name: "max", Role: "polisher"})
	expectAllowed("with its role again", token, true)
	mustCall(m, api.RolePut, api.Role{Name: "polisher", Actions: []string{"mesh:iam:read"}})
	expectAllowed("with a role that has changed", token, false)
	mustCall(m, api.RolePut, api.Role{Name: "polisher", Actions: []string{polish.Action}})
	next := mustCall(m, api.OperatorRenew, api.OperatorTokenIn{Name: "max", Days: 1}).Token
	expectAllowed("with the old token", token, false)
	expectAllowed("with its new token", next, true)
	m.Advance(25 * time.Hour)
	expectAllowed("with a token that has expired", next, false)
	last := mustCall(m, api.OperatorRenew, api.OperatorTokenIn{Name: "max"}).Token
	mustCall(m, api.OperatorRemove, api.OperatorRef{Name: "max"})
	expectAllowed("after removing the operator", last, false)
}

func TestExtensionChangesOnlyItsOwnProjectionRows(t *testing.T) {
	m := newMesh(t)
	mustCall(m, api.RolePut, api.Role{Name: "polisher", Actions: []string{polish.Action}})
	token := mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "polisher", Scope: "tenant/a"}}}).Token
	authz := m.Context().Authz // writes authorization data as the built-in "server" extension
	change := func(fn func(tx pgx.Tx) error) error {
		return m.Context().Transact(t.Context(), fn)
	}
	jar := thingResource("jar")
	steps := []struct {
		name    string
		do      func(tx pgx.Tx) error
		allowed bool
	}{
		{"upsert", func(tx pgx.Tx) error {
			return authz.Upsert(t.Context(), tx, extension.Projected{Resource: jar, Tenant: "a"})
		}, true},
		{"set pending", func(tx pgx.Tx) error { return authz.SetPending(t.Context(), tx, jar) }, false},
		{"upsert again", func(tx pgx.Tx) error {
			return authz.Upsert(t.Context(), tx, extension.Projected{Resource: jar, Tenant: "a"})
		}, true},
		{"remove", func(tx pgx.Tx) error { return authz.Remove(t.Context(), tx, jar) }, false},
	}
	for _, step := range steps {
		if err := change(step.do); err != nil {
			t.Fatal(err)
		}
		if got := m.mayCallTestMethod(m.Hosts[0], token, thingIn{Thing: "jar"}); got != step.allowed {
			t.Errorf("after %s: allowed = %v, want %v", step.name, got, step.allowed)
		}
	}
	for name, foreign := range map[string]func(tx pgx.Tx) error{
		"upsert": func(tx pgx.Tx) error {
			return authz.Upsert(t.Context(), tx, extension.Projected{Resource: thingResource("vase")})
		},
		"set pending": func(tx pgx.Tx) error { return authz.SetPending(t.Context(), tx, thingResource("vase")) },
		"remove":      func(tx pgx.Tx) error { return authz.Remove(t.Context(), tx, thingResource("vase")) },
	} {
		if err := change(foreign); err == nil || !strings.Contains(err.Error(), "thing/vase") {
			t.Errorf("%s of another extension's row: error = %v, want one that names thing/vase", name, err)
		}
	}
}

func TestProjectionIsBuiltAtStartAndRepaired(t *testing.T) {
	m := newMesh(t)
	mustCall(m, api.RolePut, api.Role{Name: "polisher", Actions: []string{polish.Action}})
	token := mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "polisher", Scope: "tenant/a"}}}).Token
	if !m.mayCallTestMethod(m.Hosts[0], token, thingIn{Thing: "vase"}) {
		t.Error("first call was denied, want allowed")
	}
	m.Settle()
	if _, err := m.Store.Exec(t.Context(), `UPDATE mesh.authz_projection SET tenant = CASE id WHEN 'vase' THEN 'b' ELSE 'a' END`); err != nil {
		t.Fatal(err)
	}
	m.Advance(5 * time.Minute)
	if !m.mayCallTestMethod(m.Hosts[0], token, thingIn{Thing: "vase"}) || m.mayCallTestMethod(m.Hosts[0], token, thingIn{Thing: "lamp"}) {
		t.Error("corrupted projection was not repaired")
	}
}

func TestDecideFailsInsideTransaction(t *testing.T) {
	t.Parallel()
	var inside, outside error
	decide := func(c *extension.Context) error {
		return c.IAM.Decide(t.Context(), extension.Caller{Name: "anna", Actions: []string{"mesh:*:*"}}, polish.Action)
	}
	s := simulator.New(t, extension.Config{Extensions: []extension.Extension{iam.Extension(), {
		Name: "asker", Reconcilers: []extension.Reconciler{{
			Name: "asker", ShardBy: extension.ShardNone, Periodic: []extension.Periodic{{Key: "all", Every: time.Hour}},
			Run: func(ctx context.Context, run *extension.Run, _ string) (string, error) {
				err := run.Tx(ctx, func(pgx.Tx) error { inside = decide(run.Context); return nil })
				outside = decide(run.Context)
				return extension.Done, err
			},
		}},
	}}})
	s.Settle()
	if inside == nil || outside != nil {
		t.Errorf("Decide() = %v inside a transaction and %v outside, want an error and nil", inside, outside)
	}
}

func TestOperatorCannotEscalatePermissions(t *testing.T) {
	m := newMesh(t)
	mustCall(m, api.RolePut, api.Role{Name: "hr", Actions: []string{"mesh:iam:*", "mesh:things:polish"}})
	mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "hr"}}})
	for _, message := range []string{
		apiErrorMessage(m, "max", api.OperatorAdd, api.OperatorAddIn{Name: "eve", Grants: []api.Grant{{Role: "admin"}}}),
		apiErrorMessage(m, "max", api.OperatorGrant, api.OperatorGrantIn{Name: "max", Role: "admin"}),
		apiErrorMessage(m, "max", api.RolePut, api.Role{Name: "hr", Actions: []string{"mesh:*:*"}}),
		apiErrorMessage(m, "max", api.OperatorRenew, api.OperatorTokenIn{Name: "anna"}),
	} {
		if !strings.Contains(message, "so cannot grant or revoke it") {
			t.Errorf("error = %q, want a missing permission error", message)
		}
	}
	if _, err := api.OperatorAdd.Do(t.Context(), m.As(extension.Caller{Name: "max"}),
		api.OperatorAddIn{Name: "eve", Grants: []api.Grant{{Role: "hr"}}}); err != nil {
		t.Errorf("grant a role that the caller has: %v", err)
	}
}

func TestLastAdministratorCannotBeRemoved(t *testing.T) {
	m := newMesh(t)
	if message := apiErrorMessage(m, "anna", api.RoleList, api.None{}); message == "" {
		t.Error("a caller without permissions listed roles")
	}
	if _, err := api.OperatorRemove.Do(t.Context(), m, api.OperatorRef{Name: "anna"}); err == nil ||
		!strings.Contains(err.Error(), "at least one administrator") {
		t.Errorf("remove the last administrator: error = %v, want a conflict", err)
	}
	mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "admin"}}})
	mustCall(m, api.OperatorRemove, api.OperatorRef{Name: "anna"})
	if _, err := api.OperatorRevoke.Do(t.Context(), m, api.OperatorGrantIn{Name: "max", Role: "admin"}); err == nil {
		t.Error("revoked the last administrator's role, want an error")
	}
}

func TestErrorsNameInvalidObject(t *testing.T) {
	m := newMesh(t)
	for want, err := range map[string]error{
		"mesh:things:paint matches no action": errorOnly(api.RolePut.Do(t.Context(), m, api.Role{Name: "r", Actions: []string{"mesh:things:paint"}})),
		"role painter not found":              errorOnly(api.OperatorAdd.Do(t.Context(), m, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "painter"}}})),
		`invalid scope "planet/mars"`: errorOnly(api.OperatorAdd.Do(t.Context(), m, api.OperatorAddIn{
			Name: "max", Grants: []api.Grant{{Role: "viewer", Scope: "planet/mars"}},
		})),
		"operator eve not found": errorOnly(api.OperatorRemove.Do(t.Context(), m, api.OperatorRef{Name: "eve"})),
		"is built in":            errorOnly(api.RolePut.Do(t.Context(), m, api.Role{Name: "admin", Actions: []string{"mesh:*:*"}})),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
	names := []string{}
	for _, operator := range mustCall(m, api.OperatorList, api.None{}).Operators {
		names = append(names, operator.Name)
	}
	if !slices.Equal(names, []string{"anna"}) {
		t.Errorf("operators = %v, want [anna]", names)
	}
}

func errorOnly[T any](_ T, err error) error { return err }

func TestDuplicateUpsertAndTokenLifetimeLimits(t *testing.T) {
	m := newMesh(t)
	twice := extension.Projected{Resource: thingResource("jar"), Tenant: "a"}
	err := m.Context().Transact(t.Context(), func(tx pgx.Tx) error { return m.Context().Authz.Upsert(t.Context(), tx, twice, twice) })
	if err != nil {
		t.Errorf("upsert with a duplicate resource: %v", err)
	}
	if _, err := api.OperatorAdd.Do(t.Context(), m, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "viewer"}}, Days: 150_000}); err == nil {
		t.Error("accepted a token lifetime of 400 years, want an error")
	}
	if _, err := api.OperatorRenew.Do(t.Context(), m, api.OperatorTokenIn{Name: "anna", Days: 1}); err == nil ||
		!strings.Contains(err.Error(), "at least one administrator") {
		t.Errorf("set an expiry on the last administrator's token: error = %v, want a conflict", err)
	}
}

func TestIAMRoleCannotRemoveAdministrators(t *testing.T) {
	m := newMesh(t)
	mustCall(m, api.RolePut, api.Role{Name: "hr", Actions: []string{"mesh:iam:*"}})
	mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "max", Grants: []api.Grant{{Role: "hr"}}})
	mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "eve", Grants: []api.Grant{{Role: "admin"}}})
	for _, message := range []string{
		apiErrorMessage(m, "max", api.OperatorRemove, api.OperatorRef{Name: "eve"}),
		apiErrorMessage(m, "max", api.OperatorRevoke, api.OperatorGrantIn{Name: "eve", Role: "admin"}),
	} {
		if !strings.Contains(message, "so cannot grant or revoke it") {
			t.Errorf("error = %q, want a missing permission error", message)
		}
	}
}
