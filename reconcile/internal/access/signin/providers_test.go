package signin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testidp"
	"github.com/mesh-control/mesh/reconcile/api"
)

// These tests send the claims and errors that Google, Entra ID and Keycloak document.

func googleUser(subject, email, domain string) testidp.Claims {
	user := testidp.Claims{"sub": subject, "email": email, "email_verified": true}
	if domain != "" {
		user["hd"] = domain
	}
	return user
}

func TestGoogleGrantsToAddressOrDomain(t *testing.T) {
	m := newOIDCMesh(t)
	_, err := m.tryOIDC(googleUser("1", "ops@example.com", "example.com"))
	wantError(t, err, api.CodeForbidden, "--groups-claim email,hd")

	settings := providerSettings(m.idp)
	settings.GroupsClaim = chooseGroupsClaim(api.OIDCProvider{Issuer: "https://accounts.google.com", GroupsClaim: "groups"})
	must(m, api.OIDCSet, settings)
	must(m, api.GroupGrant, mapping("example.com", "viewer", ""))
	must(m, api.GroupGrant, mapping("ops@example.com", "admin", ""))
	must(m, api.GroupGrant, mapping("guest@gmail.com", "viewer", ""))
	m.signInByOIDC(googleUser("1", "ops@example.com", "example.com")).wantMayDeploy("shop", true)
	m.signInByOIDC(googleUser("2", "dev@example.com", "example.com")).wantMayDeploy("shop", false)
	m.signInByOIDC(googleUser("3", "guest@gmail.com", "")).wantOperator("oidc:guest@gmail.com")

	// An address in the domain does not make a personal account a member of the organisation.
	_, err = m.tryOIDC(googleUser("4", "former@example.com", ""))
	wantError(t, err, api.CodeForbidden, "none is mapped to the groups former@example.com")
	_, err = m.tryOIDC(testidp.Claims{"sub": "5", "email": "ops@example.com", "email_verified": false})
	wantError(t, err, api.CodeForbidden, `has not verified the claim "email"`)
}

func TestGoogleAddressCountsOnlyIfGoogleManagesIt(t *testing.T) {
	t.Parallel()
	config := api.OIDCProvider{Issuer: googleIssuer, GroupsClaim: googleClaims}
	for want, user := range map[string]testidp.Claims{
		"[ops@example.com example.com]": googleUser("1", "ops@example.com", "example.com"),
		"[ops@gmail.com]":               googleUser("2", "ops@gmail.com", ""),
		"[]":                            googleUser("3", "ops@example.com", ""),
	} {
		got, err := newIdentity(config, "1", claims(user))
		if err != nil || fmt.Sprint(got.groups) != want {
			t.Errorf("groups of %v = %v, %v, want %s", user, got.groups, err, want)
		}
		if want == "[]" {
			wantError(t, got.noRoleError(googleClaims), api.CodeForbidden, "personal Google account")
		}
	}
}

func TestUserInfoDoesNotBorrowTheTokensVerification(t *testing.T) {
	m := newOIDCMesh(t)
	settings := providerSettings(m.idp)
	settings.GroupsClaim = googleClaims
	must(m, api.OIDCSet, settings)
	must(m, api.GroupGrant, mapping("ops@example.com", "admin", ""))
	m.idp.UserInfo = testidp.Claims{"sub": "1", "email": "ops@example.com"}
	_, err := m.tryOIDC(googleUser("1", "dev@example.com", ""))
	wantError(t, err, api.CodeForbidden, "none is mapped to the groups dev@example.com")
	_, err = m.tryOIDC(testidp.Claims{"sub": "1", "email_verified": true})
	wantError(t, err, api.CodeForbidden, "has not verified")
}

func TestEntraGroupOverageIsExplained(t *testing.T) {
	m := newOIDCMesh(t)
	user := testidp.Claims{
		"sub": "1", "roles": []string{"staff"}, "_claim_names": map[string]string{"groups": "src1"},
		"_claim_sources": map[string]any{"src1": map[string]string{"endpoint": m.idp.URL + "/members"}},
	}
	_, err := m.tryOIDC(user)
	wantError(t, err, api.CodeForbidden, "too many groups")
	wantError(t, err, api.CodeForbidden, "--groups-claim roles")
	settings := providerSettings(m.idp)
	settings.GroupsClaim = "roles"
	must(m, api.OIDCSet, settings)
	m.signInByOIDC(user).wantOperator("oidc:1")
}

func TestEntraCommonIssuerAsksForTheTenant(t *testing.T) {
	m := newOIDCMesh(t)
	m.idp.Override = func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": m.idp.URL + "/{tenantid}/v2.0"})
	}
	settings := providerSettings(m.idp)
	settings.Issuer += "/common/v2.0"
	_, err := api.OIDCSet.Do(t.Context(), m, settings)
	wantError(t, err, api.CodeInvalidInput, "directory (tenant) ID: "+m.idp.URL+"/TENANT_ID/v2.0")
}

func TestKeycloakMissingScopeAndClaimAreExplained(t *testing.T) {
	m := newOIDCMesh(t)
	b := m.newBrowser()
	callback := b.visitProvider("/")
	callback.RawQuery += "&error=invalid_scope&error_description=Invalid+scopes"
	_, err := b.finish(callback)
	wantError(t, err, api.CodeUnauthenticated, "openid, profile, email, groups, or to request fewer with mesh oidc set --scopes")

	settings := providerSettings(m.idp)
	settings.GroupsClaim = "realm_access.roles"
	must(m, api.OIDCSet, settings)
	_, err = m.tryOIDC(testidp.Claims{"sub": "1"})
	wantError(t, err, api.CodeForbidden, "adds this claim to the ID token")
}
