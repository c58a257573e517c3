package signin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

var ben = Login{"ben", "caf\u00e9 orbit plum"}

func (m *mesh) invite(operator string) (token string) {
	_, token, _ = strings.Cut(must(m, api.SignInInvite, api.OperatorRef{Name: operator}).Path, "=")
	return token
}

func (b *browser) accept(token, password string) error {
	return b.send(http.MethodPost, InvitationPath, func(w http.ResponseWriter, r *http.Request) error {
		return b.service.AcceptInvitation(w, r, token, password)
	})
}

func (b *browser) enter(login Login) error { return b.enterFrom("192.0.2.1", login) }

func (b *browser) enterFrom(address string, login Login) error {
	return b.send(http.MethodPost, "/signin", func(w http.ResponseWriter, r *http.Request) error {
		r.RemoteAddr = address + ":1"
		next, err := b.service.SignInWithPassword(w, r, login, "//other.example")
		if err == nil && next != "/" {
			b.t.Errorf("next = %q, want /", next)
		}
		return err
	})
}

func (m *mesh) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// newMeshWithBen returns the browser in which ben, whose access lasts a week, has accepted his invitation.
func newMeshWithBen(t *testing.T) (*mesh, *browser) {
	m := newMesh(t)
	m.addOperator("ben", "viewer", 7)
	b := m.newBrowser()
	m.check(b.accept(m.invite("ben"), ben.Password))
	b.wantOperator("ben")
	return m, b
}

func TestOnlyTheNewestInvitationSetsAPasswordOnce(t *testing.T) {
	m, old := newMeshWithBen(t)
	b, replaced, token, renewed := m.newBrowser(), m.invite("ben"), m.invite("ben"), Login{"ben", "another long one"}
	for _, invalid := range []string{replaced, m.link("ben", 0), ""} {
		wantError(t, b.accept(invalid, renewed.Password), api.CodeUnauthenticated, "this invitation")
	}
	wantError(t, b.redeem(token), api.CodeUnauthenticated, "this sign-in link")
	for _, weak := range []string{"", "elevenchars", "plumplumplum", "Password1234!", "123456789012", "qwertyuiop12", "ben-2031-01-01", strings.Repeat("a", maxPasswordLength) + "b"} {
		wantError(t, b.accept(token, weak), api.CodeInvalidInput, "the password")
	}
	m.check(old.enter(Login{"ben", "cafe\u0301 orbit plum"}))

	var clicks sync.WaitGroup
	var errs [2]error
	for i := range errs {
		clicks.Go(func() { errs[i] = m.newBrowser().accept(token, renewed.Password) })
	}
	if clicks.Wait(); (errs[0] == nil) == (errs[1] == nil) {
		t.Errorf("errors of two uses = %v, want exactly one", errs)
	}
	old.wantOperator("")
	wantError(t, b.enter(ben), api.CodeUnauthenticated, "is wrong")
	m.check(b.enter(renewed))

	must(m, api.OperatorRenew, api.OperatorTokenIn{Name: "ben"})
	wantError(t, b.enter(renewed), api.CodeUnauthenticated, "is wrong")
}

func TestInvitationNeedsTheOperatorsPermissionsAndExcludesOIDC(t *testing.T) {
	m := newOIDCMesh(t)
	m.signInByOIDC(alice("staff"))
	must(m, api.RolePut, api.Role{Name: "people", Actions: []string{"mesh:iam:write"}})
	m.addOperator("clerk", "people", 0)
	m.addOperator("root", "admin", 0)
	wantError(t, try(m, "clerk", api.SignInInvite, api.OperatorRef{Name: "root"}), api.CodeForbidden, "clerk")
	wantError(t, try(m, "root", api.SignInInvite, api.OperatorRef{Name: aliceName}), api.CodeConflict, "OIDC")

	m.addOperator("leaver", "admin", 0)
	m.check(try(m, "leaver", api.SignInInvite, api.OperatorRef{Name: "root"}))
	must(m, api.OperatorRemove, api.OperatorRef{Name: "leaver"})
	if n := m.count("mesh.signin_links"); n != 0 {
		t.Errorf("invitations of a removed operator = %d, want 0", n)
	}
}

func TestOwnChangesEndOtherSessionsAndKeepTheExpiry(t *testing.T) {
	m, b := newMeshWithBen(t)
	renewed := Login{"ben", "another long one"}
	for _, change := range []func(http.ResponseWriter, *http.Request) error{
		func(w http.ResponseWriter, r *http.Request) error {
			return m.service.ChangePassword(w, r, ben, renewed.Password)
		},
		func(w http.ResponseWriter, r *http.Request) error {
			_, err := m.service.ReplaceToken(w, r, renewed)
			return err
		},
	} {
		other := m.signInByLink("ben")
		stale, err := m.service.readAccount(t.Context(), "ben")
		m.check(err)
		m.check(b.send(http.MethodPost, "/", change))
		b.wantOperator("ben")
		other.wantOperator("")
		err = m.service.startPasswordSession(httptest.NewRecorder(), other.request(http.MethodPost, "/"), stale, nil)
		wantError(t, err, api.CodeUnauthenticated, "is wrong")
	}
	m.check(b.enter(renewed))
	m.Advance(8 * 24 * time.Hour)
	wantError(t, b.enter(renewed), api.CodeUnauthenticated, "is wrong")
	_, err := api.SignInInvite.Do(t.Context(), m, api.OperatorRef{Name: "ben"})
	wantError(t, err, api.CodeConflict, "has expired")
}

func TestWrongPasswordsAreLimitedWithoutLockingOutTheOwner(t *testing.T) {
	m, owner := newMeshWithBen(t)
	cheap := passwordHash{salt: []byte("salt"), memoryKiB: 8, passes: 1}
	_, err := m.Store.Exec(t.Context(), `UPDATE mesh.signin_passwords SET salt = $1, hash = $2, memory_kib = 8, passes = 1`, cheap.salt, cheap.derive(ben.Password))
	m.check(err)
	stranger := m.newBrowser()
	stranger.cookies[browserCookie] = owner.cookies[browserCookie] // for the previous hash
	m.check(owner.enter(ben))
	useUp := func(b *browser, network int) {
		t.Helper()
		for i := range 10 {
			wantError(t, b.enterFrom(fmt.Sprintf("[2001:db8:%d::%d]", network, i), Login{"ben", "guess"}), api.CodeUnauthenticated, "is wrong")
		}
		wantError(t, b.enterFrom(fmt.Sprintf("[2001:db8:%d::ff]", network), ben), api.CodeForbidden, "too many")
	}
	useUp(stranger, 0)
	m.check(m.newBrowser().enter(ben))
	for network := 1; network < 5; network++ {
		useUp(stranger, network)
	}
	wantError(t, m.newBrowser().enter(ben), api.CodeForbidden, "too many")
	m.check(owner.enterFrom("[2001:db8::1]", ben))
	m.signInByLink("ben").wantOperator("ben")
	useUp(owner, 9)

	m.Advance(3 * time.Minute)
	m.check(owner.enter(ben))
	m.check(m.newBrowser().enter(ben))
}

func TestLimiterBoundsItsQueueAndMemory(t *testing.T) {
	var l limiter
	now, admitted := time.Now(), 0
	for i := range maxBudgets + 10 {
		if l.begin(now, budget{fmt.Sprint(i), 1, time.Minute}) == nil {
			l.end()
		}
	}
	if len(l.fullAt) != maxBudgets {
		t.Errorf("budgets = %d, want %d", len(l.fullAt), maxBudgets)
	}
	for range 100 {
		if l.begin(now.Add(time.Minute), budget{"later", 100, time.Minute}) == nil {
			admitted++
		}
	}
	if admitted != maxAttemptsInProgress || len(l.fullAt) != 1 {
		t.Errorf("%d attempts in progress and %d budgets, want %d and 1", admitted, len(l.fullAt), maxAttemptsInProgress)
	}
}
