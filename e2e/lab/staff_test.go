package lab

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"debug/elf"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/internal/test/testidp"
)

const wikiURL = "https://wiki.example.org"

// staff is a client of the modules in testdata/staff, and their identity provider.
type staff struct {
	fleet
	provider *testidp.Provider
	roots    *x509.CertPool
	address  string // the test's own in the lab's network
}

// The controller is on m1 with an ingress that has neither module, oauth2-proxy is on m2, and the application on m3.
func TestRouteWithASignInStaysClosed(t *testing.T) {
	s := deployStaff(t)
	s.assertProtects()

	t.Log("without the controller, and after a reboot of the other nodes")
	s.must(s.m1.Signal(s.Context(), "STOP", "mesh-controller"))
	t.Cleanup(func() {
		s.must(s.m1.Signal(context.Background(), "CONT", "mesh-controller"))
		s.waitNewReports()
	})
	s.assertProtects()
	for _, m := range []*lab.Machine{s.m2, s.m3} {
		s.must(m.Kill())
		s.must(m.Start(s.Context()))
		s.awaitSignIn()
	}
	s.assertProtects()

	t.Log("without the sign-in module")
	visitor := s.signIn(s.m1)
	s.must(s.m2.Kill())
	t.Cleanup(func() { s.must(s.m2.Start(context.Background())) })
	for _, m := range []*lab.Machine{s.m1, s.m3} {
		for _, jar := range []http.CookieJar{visitor, nil} {
			s.assertResponse(s.get(m, jar, true, "/admin"), "503")
		}
		s.assertResponse(s.get(m, nil, true, "/"), "200 wiki for []")
	}
}

func deployStaff(t *testing.T) staff {
	proxy := testenv.RequireOAuth2Proxy(t, "../../docs/guides/staff-only.md")
	s := staff{fleet: sharedFleet(t), provider: testidp.New(t), roots: x509.NewCertPool()}
	s.provider.User = testidp.Claims{"sub": "anna", "email": "anna@example.org", "email_verified": true}
	toLab, err := net.Dial("udp", s.m1.Address+":443") // sends nothing
	s.must(err)
	s.address = toLab.LocalAddr().(*net.UDPAddr).IP.String()
	s.must(toLab.Close())
	listener, err := net.Listen("tcp", s.address+":0")
	s.must(err)
	forLab := &httptest.Server{Listener: listener, Config: &http.Server{Handler: s.provider.Config.Handler}}
	forLab.Start()
	t.Cleanup(forLab.Close)

	files := map[string]string{"login/oauth2-proxy": golden.Read(t, proxy), "wiki/wiki": golden.Read(t, testenv.Program(t, "testdata/staff/wiki/server"))}
	if loader := s.loaderOf(proxy); loader != "" {
		files["login/loader"] = golden.Read(t, loader)
		files["login/Dockerfile"] = golden.Read(t, "testdata/staff/login/Dockerfile") + "COPY --chmod=755 loader " + loader + "\n"
	}
	s.addRepository("staff", files)
	s.runMesh("config", "set", "login", "OAUTH2_PROXY_CLIENT_ID="+testidp.ClientID, "OAUTH2_PROXY_CLIENT_SECRET="+testidp.ClientSecret,
		"OAUTH2_PROXY_COOKIE_SECRET="+strings.Repeat("k", 32), "OAUTH2_PROXY_OIDC_ISSUER_URL="+s.provider.URL,
		"OAUTH2_PROXY_SKIP_OIDC_DISCOVERY=true", "OAUTH2_PROXY_LOGIN_URL="+s.provider.URL+"/auth", "OAUTH2_PROXY_OIDC_ENABLED_SIGNING_ALGS=ES256",
		"OAUTH2_PROXY_REDEEM_URL="+forLab.URL+"/token", "OAUTH2_PROXY_OIDC_JWKS_URL="+forLab.URL+"/keys")
	t.Log(s.runMesh("route", "protect", "wiki", "--path", "/admin", "--from", s.address, "--auth", "login", "--auth-header", "X-Auth-Request-Email"))
	s.runMesh("build", "login", "wiki")
	for _, a := range []struct{ module, node string }{{"login", "m2"}, {"wiki", "m3"}, {"ingress", "m1"}} {
		s.runMesh("assign", a.module, "--node", a.node)
		t.Log(s.runMesh("deploy", a.module, "-y"))
	}
	t.Cleanup(func() {
		s.runMesh("rm", "wiki", "-y")
		s.runMesh("rm", "login", "-y")
	})
	t.Log(s.runMesh("route", "ls"))
	s.roots.AppendCertsFromPEM([]byte(s.runMesh("cert", "ca") + "\n" + s.provider.CA))
	s.awaitSignIn()
	return s
}

// loaderOf returns the ELF interpreter that a program needs, or "". A packaged build can need one although it uses no library.
func (s staff) loaderOf(program string) string {
	file, err := elf.Open(program)
	s.must(err)
	defer file.Close()
	section := file.Section(".interp")
	if section == nil {
		return ""
	}
	name, err := section.Data()
	s.must(err)
	return strings.TrimRight(string(name), "\x00")
}

// get requests a path of the wiki through a machine's ingress, with forged identities, and returns "STATUS BODY" or the error. Only a
// client with cookies follows redirects.
func (s staff) get(m *lab.Machine, jar http.CookieJar, http2 bool, path string, header ...string) string {
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: s.roots}, ForceAttemptHTTP2: http2,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasSuffix(address, ".example.org:443") {
				address = m.Address + ":443"
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}
	defer transport.CloseIdleConnections()
	client := http.Client{Transport: transport, Jar: jar, Timeout: testenv.Timeout}
	if jar == nil {
		client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	request, err := http.NewRequest(http.MethodGet, wikiURL+path, nil)
	s.must(err)
	request.Header = http.Header{"X-Auth-Request-Email": {"forged"}, "X_auth_request_email": {"forged"}}
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := client.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

func (s staff) assertResponse(got, want string) {
	s.Helper()
	if !strings.HasPrefix(got, want) {
		s.Errorf("response = %.300q, want %q", got, want)
	}
}

const signedInResponse = "200 wiki for [anna@example.org]"

func (s staff) newJar() http.CookieJar {
	jar, err := cookiejar.New(nil)
	s.must(err)
	return jar
}

func (s staff) signIn(m *lab.Machine) http.CookieJar {
	s.Helper()
	jar := s.newJar()
	s.assertResponse(s.get(m, jar, true, "/admin"), signedInResponse)
	return jar
}

// awaitSignIn waits until a visitor can sign in through every ingress. An anonymous one must never get in meanwhile.
func (s staff) awaitSignIn() {
	s.Helper()
	for _, m := range []*lab.Machine{s.m3, s.m2, s.m1} {
		var last string
		testenv.Eventually(s, waitTimeout, "a visitor signs in through "+m.Name, func() bool {
			if got := s.get(m, nil, true, "/admin"); strings.Contains(got, "wiki for") {
				s.Fatalf("an anonymous visitor got %q through %s", got, m.Name)
			}
			last = s.get(m, s.newJar(), true, "/admin")
			return last == signedInResponse
		}, func() string { return last })
	}
}

func (s staff) assertProtects() {
	s.Helper()
	for _, m := range []*lab.Machine{s.m1, s.m2, s.m3} {
		visitor := s.signIn(m)
		for _, http2 := range []bool{false, true} {
			for _, path := range []string{"/admin", "//admin", "/ADMIN", "/%61dmin/x", "/admin;x"} {
				s.assertResponse(s.get(m, nil, http2, path), "302")
				s.assertResponse(s.get(m, visitor, http2, path), signedInResponse)
			}
			s.assertResponse(s.get(m, nil, http2, "/"), "200 wiki for []")
		}
		s.assertResponse(s.get(m, nil, false, "/admin", "Connection", "Upgrade", "Upgrade", "websocket"), "302")
	}
	// Another ingress's machine is not on the list.
	s.assertResponse(s.mustRun(s.m3, "curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}", "-H", "X-Forwarded-For: "+s.address,
		"--resolve", "wiki.example.org:443:"+s.m1.Address, wikiURL+"/admin"), "403")
}
