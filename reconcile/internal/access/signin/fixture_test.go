package signin

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testidp"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// memorySecrets stands in for the extension secrets, which needs a broker.
type memorySecrets map[extension.Secret][]byte

func (m memorySecrets) Put(_ context.Context, _ pgx.Tx, secret extension.Secret, value []byte) error {
	m[secret] = value
	return nil
}

func (m memorySecrets) Resolve(_ context.Context, secret extension.Secret) ([]byte, error) {
	return m[secret], nil
}

func (m memorySecrets) Delete(_ context.Context, _ pgx.Tx, secret extension.Secret) error {
	delete(m, secret)
	return nil
}

const deploy = "mesh:delivery:push"

// mesh is a simulated controller whose administrator is anna.
type mesh struct {
	*simulator.Simulation
	t       *testing.T
	service *Service
	secrets memorySecrets
	idp     *testidp.Provider
}

func newMesh(t *testing.T) *mesh {
	t.Helper()
	t.Parallel()
	m := &mesh{t: t, service: New(), secrets: memorySecrets{}}
	others := extension.Extension{
		Name: "others", Gives: extension.Ports{Secrets: m.secrets},
		Catalog: extension.Catalog{Actions: []string{deploy}, ResourceTypes: []string{"module"}},
	}
	m.Simulation = simulator.New(t, extension.Config{
		Extensions: []extension.Extension{others, iam.Extension(), m.service.Extension()},
	})
	// Without periodic work, Advance moves the clock by days in one step.
	if _, err := m.Store.Exec(t.Context(), `DELETE FROM mesh.work`); err != nil {
		t.Fatal(err)
	}
	return m
}

// newOIDCMesh returns a mesh with a provider, whose group staff has the role viewer.
func newOIDCMesh(t *testing.T) *mesh {
	t.Helper()
	m := newMesh(t)
	m.idp = testidp.New(t)
	must(m, api.OIDCSet, providerSettings(m.idp))
	must(m, api.GroupGrant, mapping("staff", "viewer", ""))
	return m
}

func providerSettings(idp *testidp.Provider) api.OIDCSetIn {
	return api.OIDCSetIn{Issuer: idp.URL, ClientID: testidp.ClientID, CA: idp.CA, ClientSecret: testidp.ClientSecret}
}

func mapping(group, role, scope string) api.GroupMapping {
	return api.GroupMapping{Group: group, Role: role, Scope: scope}
}

func alice(groups ...string) testidp.Claims {
	return testidp.Claims{"sub": "1001", "email": "Alice@example.com", "groups": groups}
}

const aliceName = "oidc:alice@example.com"

// must calls a method as the administrator.
func must[In, Out any](m *mesh, call api.Call[In, Out], in In) Out {
	m.t.Helper()
	out, err := call.Do(m.t.Context(), m, in)
	if err != nil {
		m.t.Fatalf("%s: %v", call.Path(), err)
	}
	return out
}

// try calls a method as an operator that has only its granted roles.
func try[In, Out any](m *mesh, operator string, call api.Call[In, Out], in In) error {
	_, err := call.Do(m.t.Context(), m.As(extension.Caller{Name: operator}), in)
	return err
}

// wantError checks an error's code, and that its message or remedy contains text.
func wantError(t *testing.T, err error, code, text string) {
	t.Helper()
	if problem, ok := errors.AsType[*api.Error](err); !ok || problem.Code != code || !strings.Contains(problem.Message+"\n"+problem.Remedy, text) {
		t.Errorf("error = %#v, want %s with %q", err, code, text)
	}
}

func (m *mesh) addOperator(name, role string, days int) {
	m.t.Helper()
	must(m, api.OperatorAdd, api.OperatorAddIn{Name: name, Grants: []api.Grant{{Role: role}}, Days: days})
}

// link returns the token of a new sign-in link.
func (m *mesh) link(operator string, seconds int) string {
	m.t.Helper()
	out, err := api.SignInLink.Do(m.t.Context(), m.As(extension.Caller{Name: operator}), api.SignInLinkIn{ValidSeconds: seconds})
	if err != nil {
		m.t.Fatal(err)
	}
	return strings.TrimPrefix(out.Path, LinkPath+"?"+LinkParameter+"=")
}

func (m *mesh) transact(fn func(tx pgx.Tx) error) {
	m.t.Helper()
	if err := m.Context().Transact(m.t.Context(), fn); err != nil {
		m.t.Fatal(err)
	}
}

// prune runs an extension's Prune hook, one row at a time, until it is done.
func (m *mesh) prune(name string) {
	m.t.Helper()
	for more, runs := true, 0; more; runs++ {
		if runs == 10 {
			m.t.Fatalf("extension %s still has rows to prune after %d runs", name, runs)
		}
		m.transact(func(tx pgx.Tx) (err error) {
			more, err = m.Context().Prune(m.t.Context(), tx, name, extension.PruneLimits{Batch: 1})
			return err
		})
	}
}

func (m *mesh) count(sql string, args ...any) (n int) {
	m.t.Helper()
	m.transact(func(tx pgx.Tx) error {
		return tx.QueryRow(m.t.Context(), "SELECT count(*) FROM "+sql, args...).Scan(&n)
	})
	return n
}

// auditedSignIns returns the audit records of the sessions' methods as "caller method outcome".
func (m *mesh) auditedSignIns() (lines []string) {
	m.t.Helper()
	m.transact(func(tx pgx.Tx) error {
		records, err := extension.AuditPage(m.t.Context(), tx, 0, 1000)
		for _, r := range records {
			if string(r.Digest) != string(r.Sum()) {
				m.t.Errorf("audit record %+v does not match its digest", r)
			}
			if strings.HasPrefix(r.Method, "sessions/") {
				lines = append(lines, r.Caller+" "+r.Method+" "+r.Outcome)
			}
		}
		return err
	})
	return lines
}

// browser stores the cookies that the service sets.
type browser struct {
	*mesh
	cookies map[string]*http.Cookie
}

func (m *mesh) newBrowser() *browser { return &browser{m, map[string]*http.Cookie{}} }

func (b *browser) request(method, path string) *http.Request {
	r := httptest.NewRequestWithContext(b.t.Context(), method, "https://mesh.test"+path, nil)
	for _, cookie := range b.cookies {
		r.AddCookie(cookie)
	}
	return r
}

func (b *browser) send(method, path string, handle func(http.ResponseWriter, *http.Request) error) error {
	w := httptest.NewRecorder()
	err := handle(w, b.request(method, path))
	for _, cookie := range w.Result().Cookies() {
		if b.cookies[cookie.Name] = cookie; cookie.MaxAge < 0 {
			delete(b.cookies, cookie.Name)
		}
	}
	return err
}

func (b *browser) redeem(token string) error {
	return b.send(http.MethodPost, LinkPath, func(w http.ResponseWriter, r *http.Request) error { return b.service.RedeemLink(w, r, token) })
}

func (m *mesh) signInByLink(operator string) *browser {
	m.t.Helper()
	b := m.newBrowser()
	if err := b.redeem(m.link(operator, 0)); err != nil {
		m.t.Fatal(err)
	}
	return b
}

// visitProvider starts an OIDC sign-in and returns the URL to which the provider redirects.
func (b *browser) visitProvider(next string) *url.URL {
	b.t.Helper()
	var redirect string
	err := b.send(http.MethodGet, "/signin/oidc", func(w http.ResponseWriter, r *http.Request) (err error) {
		redirect, err = b.service.StartOIDC(w, r, next)
		return err
	})
	if err != nil {
		b.t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, redirect, nil)
	if err != nil {
		b.t.Fatal(err)
	}
	response, err := b.idp.Client().Transport.RoundTrip(request) // does not follow the redirect
	if err != nil {
		b.t.Fatal(err)
	}
	defer response.Body.Close()
	callback, err := response.Location()
	if err != nil {
		b.t.Fatalf("the provider returned %s, want a redirect", response.Status)
	}
	return callback
}

func (b *browser) finish(callback *url.URL) (next string, err error) {
	err = b.send(http.MethodGet, callback.RequestURI(), func(w http.ResponseWriter, r *http.Request) (err error) {
		next, err = b.service.FinishOIDC(w, r)
		return err
	})
	return next, err
}

func (m *mesh) tryOIDC(user testidp.Claims) (*browser, error) {
	m.t.Helper()
	m.idp.User = user
	b := m.newBrowser()
	_, err := b.finish(b.visitProvider("/"))
	return b, err
}

func (m *mesh) signInByOIDC(user testidp.Claims) *browser {
	m.t.Helper()
	b, err := m.tryOIDC(user)
	if err != nil {
		m.t.Fatal(err)
	}
	return b
}

// wantOperator checks who is signed in. An empty name means nobody.
func (b *browser) wantOperator(want string) {
	b.t.Helper()
	caller, err := b.service.Authenticate(b.request(http.MethodGet, "/"))
	if want == "" {
		wantError(b.t, err, api.CodeUnauthenticated, "mesh dashboard")
	}
	if caller.Name != want {
		b.t.Errorf("operator = %q (%v), want %q", caller.Name, err, want)
	}
}

func (b *browser) wantMayDeploy(module string, want bool) {
	b.t.Helper()
	caller, err := b.service.Authenticate(b.request(http.MethodGet, "/"))
	if err != nil {
		b.t.Fatal(err)
	}
	if err := b.Context().IAM.Decide(b.t.Context(), caller, deploy, extension.Resource{Type: "module", ID: module}); (err == nil) != want {
		b.t.Errorf("%s deploys %s: error = %v, want allowed = %t", caller.Name, module, err, want)
	}
}
