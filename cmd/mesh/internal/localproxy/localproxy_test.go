package localproxy_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/localproxy"
)

// newProxy returns a proxy for a site that sets a session cookie and echoes each request's host and cookies.
func newProxy(t *testing.T) (http.Handler, *httptest.Server) {
	t.Helper()
	site := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.SetCookie(w, &http.Cookie{Name: "__Host-session", Value: "secret", Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode})
		fmt.Fprint(w, r.Host, " ", r.Header.Get("Cookie"))
	}))
	t.Cleanup(site.Close)
	proxy, err := localproxy.New(&url.URL{Scheme: "https", Host: site.Listener.Addr().String()}, site.Client().Transport, 8000, "theme")
	if err != nil {
		t.Fatal(err)
	}
	return proxy, site
}

func get(t *testing.T, proxy http.Handler, host string, cookies ...*http.Cookie) *httptest.ResponseRecorder {
	r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), httptest.NewRecorder()
	r.Host = host
	for _, cookie := range cookies {
		r.AddCookie(cookie)
	}
	proxy.ServeHTTP(w, r)
	return w
}

func TestProxyAcceptsOnlyLoopbackNames(t *testing.T) {
	proxy, _ := newProxy(t)
	for host, want := range map[string]int{
		"127.0.0.1:8000": http.StatusOK, "localhost:9000": http.StatusOK, // ssh -L may change the port
		"other.test:8000": http.StatusMisdirectedRequest, "localhost.other.test": http.StatusMisdirectedRequest, "": http.StatusMisdirectedRequest,
	} {
		if got := get(t, proxy, host).Code; got != want {
			t.Errorf("status for Host %q = %d, want %d", host, got, want)
		}
	}
}

func TestCookiesWorkOnlyThroughTheirProxy(t *testing.T) {
	const host = "127.0.0.1:8000"
	proxy, _ := newProxy(t)
	sealed := get(t, proxy, host).Result().Cookies()[0]
	if strings.HasPrefix(sealed.Name, "__") || strings.Contains(sealed.Value, "secret") || sealed.Secure || !sealed.HttpOnly || sealed.SameSite != http.SameSiteLaxMode {
		t.Errorf("cookie = %s, want it sealed, usable over HTTP, HttpOnly and SameSite=Lax", sealed)
	}
	others := []*http.Cookie{{Name: "theme", Value: "dark"}, {Name: "another-app", Value: "x"}, {Name: "__Host-session", Value: "planted"}}
	if got, want := get(t, proxy, host, append(others, sealed)...).Body.String(), host+" theme=dark; __Host-session=secret"; got != want {
		t.Errorf("the site received %q, want %q", got, want)
	}
	restarted, _ := newProxy(t)
	if got, want := get(t, restarted, host, sealed).Body.String(), host+" "; got != want {
		t.Errorf("through another proxy, the site received %q, want %q", got, want)
	}
}

func TestProxyReportsAFailedSite(t *testing.T) {
	_, site := newProxy(t)
	untrusting := &http.Transport{DisableKeepAlives: true}
	proxy, err := localproxy.New(&url.URL{Scheme: "https", Host: site.Listener.Addr().String()}, untrusting, 8000)
	if err != nil {
		t.Fatal(err)
	}
	if w := get(t, proxy, "localhost"); w.Code != http.StatusBadGateway || !strings.Contains(w.Body.String(), "certificate") {
		t.Errorf("response = %d %q, want 502 with the certificate error", w.Code, w.Body)
	}
}
