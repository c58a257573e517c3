package signin

import (
	"bytes"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testidp"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestOIDCSignsInWithTheRolesOfTheGroups(t *testing.T) {
	m := newOIDCMesh(t)
	must(m, api.GroupGrant, mapping("shop-team", "deployer", "module/shop"))
	must(m, api.SignInSetURL, api.SignInURLIn{URL: "https://Public.test:443/"})
	m.idp.User = alice("staff", "shop-team", "unmapped")
	b := m.newBrowser()
	callback := b.visitProvider("/modules/shop?tab=logs")
	if callback.Host != "public.test" || callback.Path != CallbackPath {
		t.Errorf("redirect URI = %s, want %s at the public URL", callback, CallbackPath)
	}
	m.service = &Service{host: m.service.host} // another controller, which shares only the database
	if next, err := b.finish(callback); next != "/modules/shop?tab=logs" {
		t.Fatalf("FinishOIDC = %q, %v, want the path that started the sign-in", next, err)
	}
	b.wantOperator(aliceName)
	b.wantMayDeploy("shop", true)
	b.wantMayDeploy("billing", false)
	if got, want := m.auditedSignIns(), []string{aliceName + " sessions/oidc DONE"}; !slices.Equal(got, want) {
		t.Errorf("audit log = %q, want %q", got, want)
	}
}

func TestOIDCRefusesInvalidTokens(t *testing.T) {
	m := newOIDCMesh(t)
	for name, change := range map[string]testidp.Claims{
		"nonce":            {"nonce": "another"},
		"no nonce":         {"nonce": nil},
		"audience":         {"aud": "another"},
		"authorised party": {"aud": []string{"another", testidp.ClientID}, "azp": "another"},
		"issuer":           {"iss": m.idp.URL + "/another"},
		"expiry":           {"exp": time.Now().Add(-time.Minute).Unix()},
		"no subject":       {"sub": ""},
		"NUL in subject":   {"sub": "10\x0001"},
	} {
		user, want := alice("staff"), "response is not valid"
		maps.Copy(user, change)
		if name == "expiry" {
			want = "token has expired"
		}
		t.Log(name)
		b, err := m.tryOIDC(user)
		wantError(t, err, api.CodeUnauthenticated, want)
		b.wantOperator("")
	}
	m.signInByOIDC(alice("staff")).wantOperator(aliceName)
	m.idp.SigningKey = testidp.New(t).SigningKey
	_, err := m.tryOIDC(alice("staff"))
	wantError(t, err, api.CodeUnauthenticated, "response is not valid")
}

func TestOIDCCallbackWorksOnceAndOnlyInItsBrowser(t *testing.T) {
	m := newOIDCMesh(t)
	m.idp.User = alice("staff")
	b, other := m.newBrowser(), m.newBrowser()
	callback := b.visitProvider("/")
	_, err := other.finish(callback)
	wantError(t, err, api.CodeUnauthenticated, "another browser")
	state := other.visitProvider("/").Query().Get("state")
	_, err = other.finish(callback)
	wantError(t, err, api.CodeUnauthenticated, "another browser")

	// With its own state, the other browser still lacks the PKCE verifier of the code.
	_, err = other.finish(&url.URL{Path: CallbackPath, RawQuery: url.Values{"state": {state}, "code": callback.Query()["code"]}.Encode()})
	wantError(t, err, api.CodeUnauthenticated, "invalid_grant")

	callback = b.visitProvider("/")
	other.cookies = maps.Clone(b.cookies)
	if _, err := b.finish(callback); err != nil {
		t.Fatal(err)
	}
	_, err = other.finish(callback)
	wantError(t, err, api.CodeUnauthenticated, "invalid_grant")
	other.wantOperator("")

	state = other.visitProvider("/").Query().Get("state")
	_, err = other.finish(&url.URL{Path: CallbackPath, RawQuery: url.Values{"state": {state}, "error": {"access_denied"}}.Encode()})
	wantError(t, err, api.CodeUnauthenticated, "access_denied")
}

func dropConnection(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func TestOIDCReportsProviderFailuresAndRecovers(t *testing.T) {
	m := newOIDCMesh(t)
	b := m.newBrowser()
	m.idp.Override = dropConnection
	err := b.send(http.MethodGet, "/signin/oidc", func(w http.ResponseWriter, r *http.Request) error {
		_, err := m.service.StartOIDC(w, r, "/")
		return err
	})
	wantError(t, err, api.CodeUnavailable, "cannot reach the identity provider")
	m.signInByLink("anna").wantOperator("anna")

	m.idp.Override = nil
	open, callback := m.signInByOIDC(alice("staff")), b.visitProvider("/")
	m.idp.Override = dropConnection
	_, err = b.finish(callback)
	wantError(t, err, api.CodeUnavailable, "cannot reach the identity provider")
	open.wantOperator(aliceName)

	m.idp.Override = nil
	settings := providerSettings(m.idp)
	settings.ClientSecret = "wrong"
	must(m, api.OIDCSet, settings)
	_, err = m.tryOIDC(alice("staff"))
	wantError(t, err, api.CodeUnauthenticated, "invalid_client")
}

func TestSetProviderChecksDiscovery(t *testing.T) {
	m := newMesh(t)
	idp := testidp.New(t)
	set := func(change func(*api.OIDCSetIn)) error {
		in := providerSettings(idp)
		change(&in)
		_, err := api.OIDCSet.Do(t.Context(), m, in)
		return err
	}
	wantError(t, set(func(in *api.OIDCSetIn) { in.CA = "" }), api.CodeInvalidInput, "--ca-file")
	wantError(t, set(func(in *api.OIDCSetIn) { in.CA = "text" }), api.CodeInvalidInput, "no PEM certificate")
	wantError(t, set(func(in *api.OIDCSetIn) { in.Issuer += "/" }), api.CodeInvalidInput, "exactly as the provider spells it")
	wantError(t, set(func(in *api.OIDCSetIn) { in.Issuer += "/realm" }), api.CodeInvalidInput, "404")
	wantError(t, set(func(in *api.OIDCSetIn) { in.Scopes = []string{"a b"} }), api.CodeInvalidInput, "scopes[0]")
	for want, handler := range map[string]http.HandlerFunc{
		"can reach it": dropConnection,
		"too large": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(bytes.Repeat([]byte(" "), maxProviderResponse+1))
		},
		"must be https://": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`{"issuer":"` + idp.URL + `"}`)) },
	} {
		idp.Override = handler
		wantError(t, set(func(*api.OIDCSetIn) {}), api.CodeInvalidInput, want)
	}
	if got := must(m, api.SignInShow, api.None{}).OIDC; got != nil {
		t.Errorf("provider = %+v after failed checks, want none", got)
	}
	idp.Override = nil
	if got, want := must(m, api.OIDCSet, providerSettings(idp)).OIDC.Scopes, []string{"openid", "profile", "email", "groups"}; !slices.Equal(got, want) {
		t.Errorf("scopes = %q, want %q", got, want)
	}
}

func TestOIDCReadsGroupsFromNestedClaimsAndUserInfo(t *testing.T) {
	m := newOIDCMesh(t)
	m.signInByOIDC(testidp.Claims{"sub": "a", "groups": "staff"}).wantOperator("oidc:a")

	m.idp.UserInfo = testidp.Claims{"groups": []string{"staff"}, "preferred_username": "bea"}
	m.signInByOIDC(testidp.Claims{"sub": "b"}).wantOperator("oidc:bea")
	m.idp.UserInfo["sub"] = "a"
	_, err := m.tryOIDC(testidp.Claims{"sub": "b"})
	wantError(t, err, api.CodeUnauthenticated, "response is not valid")

	settings := providerSettings(m.idp)
	settings.GroupsClaim = "realm_access.roles"
	must(m, api.OIDCSet, settings)
	m.signInByOIDC(testidp.Claims{"sub": "c", "realm_access": map[string]any{"roles": []any{7, "\x00", "staff"}}}).wantOperator("oidc:c")
}

func TestOIDCGrantsRolesOnlyToVerifiedAddresses(t *testing.T) {
	m := newOIDCMesh(t)
	for claim, value := range map[string]string{"email": "ops@example.com", "phone_number": "+15555550100"} {
		settings := providerSettings(m.idp)
		settings.GroupsClaim, m.idp.UserInfo = claim, nil
		must(m, api.OIDCSet, settings)
		must(m, api.GroupGrant, mapping(value, "deployer", ""))
		for _, verified := range []any{true, "true"} {
			m.signInByOIDC(testidp.Claims{"sub": "owner", claim: value, claim + "_verified": verified}).wantMayDeploy("shop", true)
		}
		for _, verified := range []any{false, "false", nil} {
			b, err := m.tryOIDC(testidp.Claims{"sub": "other", claim: value, claim + "_verified": verified})
			wantError(t, err, api.CodeForbidden, "has not verified")
			b.wantOperator("")
		}
		m.idp.UserInfo = testidp.Claims{claim: value, claim + "_verified": true}
		m.signInByOIDC(testidp.Claims{"sub": "owner", claim: value}).wantMayDeploy("shop", true)
	}
}

func TestOIDCRefusesUsersWithoutAMappedGroup(t *testing.T) {
	m := newOIDCMesh(t)
	_, err := m.tryOIDC(alice())
	wantError(t, err, api.CodeForbidden, `sent no groups in the claim "groups"`)
	open := m.signInByOIDC(alice("staff"))
	b, err := m.tryOIDC(alice("alumni", "Staff"))
	wantError(t, err, api.CodeForbidden, "none is mapped to the groups alumni, Staff")
	b.wantOperator("")
	open.wantOperator("")
	want := []string{aliceName + " sessions/oidc FORBIDDEN", aliceName + " sessions/oidc DONE", aliceName + " sessions/oidc FORBIDDEN"}
	if got := m.auditedSignIns(); !slices.Equal(got, want) {
		t.Errorf("audit log = %q, want %q", got, want)
	}
}

func TestOIDCIdentityNeverTakesOverAnotherOperator(t *testing.T) {
	m := newOIDCMesh(t)
	staff := []string{"staff"}
	b := m.signInByOIDC(testidp.Claims{"sub": "anna", "preferred_username": "anna", "email": "anna@example.com", "email_verified": false, "groups": staff})
	b.wantOperator("oidc:anna")
	b.wantMayDeploy("shop", false)

	// The name follows the subject: not the email address, and not even after the operator was removed.
	m.signInByOIDC(alice("staff")).wantOperator(aliceName)
	must(m, api.OperatorRemove, api.OperatorRef{Name: aliceName})
	m.signInByOIDC(testidp.Claims{"sub": "2002", "email": "alice@example.com", "groups": staff})
	m.signInByOIDC(testidp.Claims{"sub": "1001", "email": "renamed@example.com", "groups": staff}).wantOperator(aliceName)
	if n := m.count(`mesh.oidc_identities WHERE subject = '2002' AND operator LIKE $1 || '~%'`, aliceName); n != 1 {
		t.Errorf("%d identities have the suffixed name, want 1", n)
	}

	// Only the installer can create a token operator with such a name.
	must(m, api.OperatorRemove, api.OperatorRef{Name: aliceName})
	m.transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, aliceName, "token") })
	_, err := m.tryOIDC(alice("staff"))
	wantError(t, err, api.CodeConflict, "belongs to an operator with a token")
}

func TestMappingAndProviderChangesApplyToOpenSessions(t *testing.T) {
	m := newOIDCMesh(t)
	b, admin, shop := m.signInByOIDC(alice("staff", "shop-team")), m.signInByLink("anna"), mapping("shop-team", "deployer", "module/shop")
	must(m, api.GroupGrant, shop)
	b.wantMayDeploy("shop", true)
	must(m, api.GroupRevoke, shop)
	b.wantMayDeploy("shop", false)

	must(m, api.GroupGrant, shop)
	m.signInByOIDC(alice("staff")) // in another browser, after leaving the team
	b.wantMayDeploy("shop", false)
	must(m, api.GroupRevoke, mapping("staff", "viewer", ""))
	b.wantOperator("")

	b = m.signInByOIDC(alice("shop-team"))
	must(m, api.OIDCSet, providerSettings(m.idp))
	b.wantOperator("")

	b = m.signInByOIDC(alice("shop-team"))
	pending := m.newBrowser()
	callback := pending.visitProvider("/")
	must(m, api.OIDCRemove, api.None{})
	b.wantOperator("")
	_, err := pending.finish(callback)
	wantError(t, err, api.CodeNotFound, "no OIDC provider")
	admin.wantOperator("anna")
	if n := m.count("mesh.operators"); n != 1 || len(m.secrets) != 0 {
		t.Errorf("%d operators and %d secrets remain, want only anna", n, len(m.secrets))
	}
}

func TestSignInSettingsCannotRaisePermissions(t *testing.T) {
	m := newOIDCMesh(t)
	must(m, api.RolePut, api.Role{Name: "helpdesk", Actions: []string{"mesh:iam:*", "mesh:*:read"}})
	m.addOperator("carl", "helpdesk", 0)
	must(m, api.GroupGrant, mapping("root", "admin", ""))
	wantError(t, try(m, "carl", api.GroupGrant, mapping("staff", "deployer", "module/shop")), api.CodeForbidden, "cannot grant")
	wantError(t, try(m, "carl", api.GroupRevoke, mapping("root", "admin", "")), api.CodeForbidden, "cannot grant or revoke")
	wantError(t, try(m, "carl", api.OIDCSet, providerSettings(m.idp)), api.CodeForbidden, "not an administrator")
	wantError(t, try(m, "carl", api.OIDCRemove, api.None{}), api.CodeForbidden, "not an administrator")
	wantError(t, try(m, "carl", api.SignInSetURL, api.SignInURLIn{URL: "https://carl.test"}), api.CodeForbidden, "not an administrator")
	wantError(t, try(m, "carl", api.GroupGrant, mapping("staff", "viewer", "shop")), api.CodeInvalidInput, "invalid scope")
	wantError(t, try(m, "carl", api.GroupGrant, mapping("", "viewer", "")), api.CodeInvalidInput, "group name")
	wantError(t, try(m, "carl", api.GroupRevoke, mapping("guests", "viewer", "")), api.CodeNotFound, "mesh oidc show")
	if err := try(m, "carl", api.GroupGrant, mapping("support", "helpdesk", "")); err != nil {
		t.Fatal(err)
	}
	wantError(t, try(m, "carl", api.RoleRemove, api.RoleRef{Name: "helpdesk"}), api.CodeConflict, "granted to group support")

	// Even an administrator cannot obtain a credential or a role that outlasts the provider's decision.
	m.signInByOIDC(alice("root"))
	grant := api.OperatorGrantIn{Name: aliceName, Role: "admin"}
	wantError(t, try(m, aliceName, api.SignInLink, api.SignInLinkIn{}), api.CodeForbidden, "no operator token")
	wantError(t, try(m, aliceName, api.OperatorRenew, api.OperatorTokenIn{Name: aliceName}), api.CodeConflict, "signs in with OIDC")
	wantError(t, try(m, aliceName, api.OperatorGrant, grant), api.CodeConflict, "mesh oidc grant")
	wantError(t, try(m, aliceName, api.OperatorRevoke, grant), api.CodeConflict, "mesh oidc revoke")
}

func TestOIDCUserCountsAsApproverButNotAsLastAdministrator(t *testing.T) {
	m := newOIDCMesh(t)
	wantApprovers := func(want ...string) {
		t.Helper()
		m.transact(func(tx pgx.Tx) error {
			got, err := m.Context().IAM.Who(t.Context(), tx, api.BatchApprove.Action)
			if !slices.Equal(got, want) {
				t.Errorf("approvers = %q, want %q", got, want)
			}
			return err
		})
	}
	must(m, api.GroupGrant, mapping("root", "admin", ""))
	m.signInByOIDC(alice("root"))
	wantError(t, try(m, aliceName, api.OperatorRemove, api.OperatorRef{Name: "anna"}), api.CodeConflict, "non-expiring token must remain")

	must(m, api.OIDCSet, providerSettings(m.idp)) // as when the client secret is rotated
	m.Advance(memberLifetime - time.Hour)
	m.prune("iam")
	wantApprovers("anna", aliceName)
	m.Advance(time.Hour)
	wantApprovers("anna")
	m.prune("iam")
	if n := m.count("mesh.operators"); n != 1 {
		t.Errorf("%d operators remain after pruning, want 1", n)
	}
}
