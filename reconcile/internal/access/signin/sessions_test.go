package signin

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestLinkSignsInOnceAndOnlyByPost(t *testing.T) {
	m := newMesh(t)
	token, b := m.link("anna", 0), m.newBrowser()
	if name, err := m.service.LinkOperator(t.Context(), token); name != "anna" {
		t.Errorf("LinkOperator = %q, %v, want anna", name, err)
	}
	err := b.send(http.MethodGet, LinkPath, func(w http.ResponseWriter, r *http.Request) error { return m.service.RedeemLink(w, r, token) })
	wantError(t, err, api.CodeUnsupported, "POST")
	b.wantOperator("")

	var signedIn atomic.Int32
	var racing sync.WaitGroup
	for range 8 {
		racing.Go(func() {
			if err := m.newBrowser().redeem(token); err != nil {
				wantError(t, err, api.CodeUnauthenticated, "already used")
				return
			}
			signedIn.Add(1)
		})
	}
	racing.Wait()
	if n := signedIn.Load(); n != 1 {
		t.Errorf("the link signed in %d browsers, want 1", n)
	}
	for _, used := range []string{token, "", "\x00\xff", strings.Repeat("A", 1<<16)} {
		wantError(t, b.redeem(used), api.CodeUnauthenticated, "mesh dashboard")
		_, err := m.service.LinkOperator(t.Context(), used)
		wantError(t, err, api.CodeUnauthenticated, "mesh dashboard")
	}
}

func TestSessionCookieIsProtectedAndIsNoAPIToken(t *testing.T) {
	m := newMesh(t)
	b, link := m.signInByLink("anna"), m.link("anna", 0)
	b.wantOperator("anna")
	c := b.cookies[SessionCookie]
	if !c.HttpOnly || !c.Secure || c.SameSite != http.SameSiteLaxMode || c.Path != "/" || c.Domain != "" {
		t.Errorf("cookie = %s, want HttpOnly, Secure, SameSite=Lax, Path=/ and no domain", c)
	}
	if n := m.count(`mesh.sessions s, mesh.signin_links l WHERE s.token_sha256 = sha256($1) AND l.token_sha256 = sha256($2)`, []byte(c.Value), []byte(link)); n != 1 {
		t.Errorf("%d rows match the hashes of the session and the link, want 1", n)
	}
	for _, bearer := range []string{"", c.Value, link} {
		r := b.request(http.MethodPost, api.OperatorList.Path())
		r.Header.Set("Authorization", "Bearer "+bearer)
		_, err := extension.Operators{Store: m.Store}.Authenticate(r)
		wantError(t, err, api.CodeUnauthenticated, "token")
	}
}

func TestLinksAndSessionsExpireAndArePruned(t *testing.T) {
	m := newMesh(t)
	for _, seconds := range []int{-1, 86401} {
		wantError(t, try(m, "anna", api.SignInLink, api.SignInLinkIn{ValidSeconds: seconds}), api.CodeInvalidInput, "1 to 86400")
	}
	short, long := m.link("anna", 0), m.link("anna", 3600)
	m.Advance(api.DefaultLinkValidity)
	b := m.newBrowser()
	wantError(t, b.redeem(short), api.CodeUnauthenticated, "expired")
	if err := b.redeem(long); err != nil {
		t.Fatal(err)
	}
	m.Advance(sessionLifetime - time.Second)
	m.prune("signin")
	b.wantOperator("anna")
	m.Advance(time.Second)
	b.wantOperator("")
	m.prune("signin")
	if n := m.count("mesh.sessions") + m.count("mesh.signin_links"); n != 0 {
		t.Errorf("%d expired rows remain, want 0", n)
	}
}

func TestSessionsAndLinksEndWithTheOperatorsToken(t *testing.T) {
	for name, end := range map[string]func(*mesh){
		"removed": func(m *mesh) { must(m, api.OperatorRemove, api.OperatorRef{Name: "bob"}) },
		"recreated": func(m *mesh) {
			must(m, api.OperatorRemove, api.OperatorRef{Name: "bob"})
			m.addOperator("bob", "viewer", 0)
		},
		"replaced": func(m *mesh) { must(m, api.OperatorRenew, api.OperatorTokenIn{Name: "bob"}) },
		"expired":  func(m *mesh) { m.Advance(time.Hour) },
		"revoked":  func(m *mesh) { must(m, api.SessionRevoke, api.SessionRevokeIn{Operator: "bob"}) },
		"restored": func(m *mesh) {
			m.transact(func(tx pgx.Tx) error { return m.Hosts[0].RecordRestore(m.t.Context(), tx, extension.Restore{Epoch: 2}) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			m.addOperator("bob", "viewer", 1)
			m.Advance(23 * time.Hour)
			b, link := m.signInByLink("bob"), m.link("bob", 7200)
			b.wantOperator("bob")
			end(m)
			b.wantOperator("")
			wantError(t, b.redeem(link), api.CodeUnauthenticated, "expired")
			if open := must(m, api.SessionList, api.None{}).Sessions; len(open) != 0 {
				t.Errorf("sessions = %+v, want none", open)
			}
		})
	}
}

func TestRoleChangesApplyToOpenSessions(t *testing.T) {
	m := newMesh(t)
	m.addOperator("bob", "viewer", 0)
	b := m.signInByLink("bob")
	b.wantMayDeploy("shop", false)
	grant := api.OperatorGrantIn{Name: "bob", Role: "deployer", Scope: "module/shop"}
	must(m, api.OperatorGrant, grant)
	b.wantMayDeploy("shop", true)
	b.wantMayDeploy("billing", false)
	must(m, api.OperatorRevoke, grant)
	b.wantMayDeploy("shop", false)
}

func TestSigningOutOrInAgainInvalidatesTheOldCookie(t *testing.T) {
	m := newMesh(t)
	m.addOperator("bob", "viewer", 0)
	b, copied := m.signInByLink("anna"), m.newBrowser()
	copied.cookies[SessionCookie] = b.cookies[SessionCookie]
	if err := b.redeem(m.link("bob", 0)); err != nil {
		t.Fatal(err)
	}
	b.wantOperator("bob")
	copied.wantOperator("")
	copied.cookies[SessionCookie] = b.cookies[SessionCookie]
	for range 2 {
		if err := b.send(http.MethodPost, "/signout", m.service.SignOut); err != nil || len(b.cookies) > 0 {
			t.Errorf("SignOut = %v and leaves cookies %v, want neither", err, b.cookies)
		}
	}
	copied.wantOperator("")
	want := []string{"anna sessions/link DONE", "anna sessions/signout DONE", "bob sessions/link DONE", "bob sessions/signout DONE"}
	if got := m.auditedSignIns(); !slices.Equal(got, want) {
		t.Errorf("audit log = %q, want %q", got, want)
	}
}

func TestRevokeEndsOneSessionIfTheCallerMay(t *testing.T) {
	m := newMesh(t)
	must(m, api.RolePut, api.Role{Name: "helpdesk", Actions: []string{"mesh:iam:*"}})
	m.addOperator("bob", "viewer", 0)
	m.addOperator("carl", "helpdesk", 0)
	older := m.signInByLink("anna")
	m.Advance(time.Minute)
	newer := m.signInByLink("anna")
	open := must(m, api.SessionList, api.None{}).Sessions
	if len(open) != 2 || open[0].Operator != "anna" || open[0].Method != api.SessionByLink || open[0].Address == "" {
		t.Fatalf("sessions = %+v, want two of anna, by link and with an address", open)
	}
	newest := api.SessionRevokeIn{ID: open[0].ID}
	wantError(t, try(m, "bob", api.SessionRevoke, newest), api.CodeForbidden, "mesh:iam:write")
	wantError(t, try(m, "carl", api.SessionRevoke, newest), api.CodeForbidden, "mesh:*:*")
	wantError(t, try(m, "carl", api.SessionRevoke, api.SessionRevokeIn{ID: "nothing"}), api.CodeNotFound, "mesh session ls")
	wantError(t, try(m, "carl", api.SessionRevoke, api.SessionRevokeIn{}), api.CodeInvalidInput, "exactly one")
	if n := must(m, api.SessionRevoke, newest).Revoked; n != 1 {
		t.Errorf("revoked = %d, want 1", n)
	}
	newer.wantOperator("")
	older.wantOperator("anna")
}
