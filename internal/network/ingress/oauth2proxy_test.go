package ingress

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
	"golang.org/x/net/websocket"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/internal/test/testidp"
)

const wikiHost, loginHost = "wiki.example.test", "login.example.test"

// startOAuth2Proxy runs the real program with the settings of docs/guides/staff-only.md, and returns its route.
func startOAuth2Proxy(t *testing.T, provider *testidp.Provider) control.Route {
	address, ca := testenv.FreeAddress(t), filepath.Join(t.TempDir(), "ca.pem")
	check(t, os.WriteFile(ca, []byte(provider.CA), 0o600))
	var output testenv.Buffer
	const guide = "../../../docs/guides/staff-only.md"
	process := exec.CommandContext(t.Context(), testenv.RequireOAuth2Proxy(t, guide))
	process.Stdout, process.Stderr = &output, &output
	for _, setting := range regexp.MustCompile(`"(OAUTH2_PROXY_\w+)": "(.*)"`).FindAllStringSubmatch(golden.Read(t, guide), -1) {
		process.Env = append(process.Env, setting[1]+"="+setting[2])
	}
	for _, setting := range []string{ // these replace the guide's addresses
		"HTTP_ADDRESS=" + address, "OIDC_ISSUER_URL=" + provider.URL, "PROVIDER_CA_FILES=" + ca,
		"CLIENT_ID=" + testidp.ClientID, "CLIENT_SECRET=" + testidp.ClientSecret, "COOKIE_SECRET=" + strings.Repeat("k", 32),
		"REDIRECT_URL=https://" + loginHost + "/oauth2/callback", "COOKIE_DOMAINS=.example.test", "WHITELIST_DOMAINS=.example.test",
	} {
		process.Env = append(process.Env, "OAUTH2_PROXY_"+setting)
	}
	check(t, process.Start())
	t.Cleanup(func() { _ = process.Wait() })
	testenv.Eventually(t, testenv.Timeout, "oauth2-proxy listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	}, output.String)
	return control.Route{Host: loginHost, Port: must(net.ResolveTCPAddr("tcp", address)).Port}
}

func TestLongSignInThroughOAuth2ProxySurvivesOtherTabs(t *testing.T) {
	provider := testidp.New(t)
	provider.User = testidp.Claims{"sub": "anna", "email": "anna@example.org", "email_verified": true}
	proxy := fmt.Sprint("127.0.0.1:", startOAuth2Proxy(t, provider).Port)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(provider.CA))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	jar := must(cookiejar.New(nil))
	// redirect requests an address as a browser behind an ingress does, and returns where that leads.
	redirect := func(address string) string {
		t.Helper()
		public := must(url.Parse(address))
		request := must(http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil))
		if public.Host == loginHost {
			request.URL.Scheme, request.URL.Host = "http", proxy
		}
		for _, cookie := range jar.Cookies(public) {
			request.AddCookie(cookie)
		}
		response := must(transport.RoundTrip(request))
		defer response.Body.Close()
		jar.SetCookies(public, response.Cookies())
		expect(t, "status of "+public.Path, response.StatusCode, http.StatusFound)
		return response.Header.Get("Location")
	}

	const site = "https://" + loginHost
	first := redirect(site + "/first")
	redirect(site + "/second")
	expect(t, "page after the first tab's sign-in", redirect(redirect(first)), "/first")

	jar = must(cookiejar.New(nil))
	for range 30 {
		redirect(site + "/poll")
	}
	expect(t, "cookies of a page that polls, with the newest", len(jar.Cookies(must(url.Parse(site)))), 10+1)
}

// startChromium starts a browser that reaches only the ingress and the provider. It has a network namespace of its own, because it
// aborts its requests whenever another test starts a container.
func startChromium(t *testing.T, ingress, provider string) context.Context {
	network := testenv.StartUnconnectedNeighbour(t)
	for _, address := range []string{ingress, provider} {
		listener := must(network.Listen(t.Context(), address))
		t.Cleanup(func() { listener.Close() })
		go forwardConnections(listener, address)
	}
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v; scripts/deps installs it", err)
	}
	ctx, cancelTimeout := context.WithTimeout(context.Background(), 5*testenv.Timeout)
	ctx, cancelAllocator := chromedp.NewExecAllocator(ctx, append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.DisableGPU, chromedp.IgnoreCertErrors, chromedp.WSURLReadTimeout(2*testenv.Timeout),
		chromedp.Flag("disable-quic", true), chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP *.example.test "+ingress),
		chromedp.ModifyCmdFunc(func(cmd *exec.Cmd) {
			inside := network.Command(t.Context(), path, cmd.Args[1:]...)
			cmd.Path, cmd.Args, cmd.SysProcAttr = inside.Path, inside.Args, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		}),
	)...)
	ctx, cancelTab := chromedp.NewContext(ctx)
	t.Cleanup(func() { cancelTab(); cancelAllocator(); cancelTimeout() })
	check(t, chromedp.Do(ctx))
	return ctx
}

func forwardConnections(listener net.Listener, address string) {
	for {
		inside, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer inside.Close()
			outside, err := net.Dial("tcp", address)
			if err != nil {
				return // the browser reports it
			}
			go func() {
				defer outside.Close()
				_, _ = io.Copy(outside, inside)
			}()
			_, _ = io.Copy(inside, outside)
		}()
	}
}

func TestLongVisitorSignsInThroughOAuth2Proxy(t *testing.T) {
	provider := testidp.New(t)
	nodes := startMesh(t, 2)
	front, back := nodes[0], nodes[1]
	loginRoute := startOAuth2Proxy(t, provider)
	check(t, back.Set(t.Context(), control.Backend{ID: "login/proxy", Address: "127.0.0.1", Routes: []control.Route{loginRoute}}))
	var reached atomic.Int64
	routes := []control.Route{{Host: wikiHost}, {Host: wikiHost, Path: "/admin", PasswordID: staffAuth}}
	back.deployModule("wiki", func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(strings.ToLower(r.URL.Path), "admin") {
			reached.Add(1)
		}
		if r.Header.Get("Upgrade") != "" {
			websocket.Handler(func(c *websocket.Conn) { fmt.Fprint(c, fmt.Sprint(identityHeaders(r))) }).ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/plain")
		fmt.Fprint(w, r.RequestURI, " ", identityHeaders(r))
	}, routes...)
	for _, n := range nodes {
		n.table.Certificates = []control.Certificate{issue(testCA, wikiHost), issue(testCA, loginHost)}
		n.table.Routes = []control.MeshRoute{{Route: loginRoute, Module: "login"}, {Route: routes[0], Module: "wiki"}, {Route: routes[1], Module: "wiki"}}
		n.table.Conditions = []access.Condition{{ID: staffAuth, Auth: &access.ForwardAuth{Module: "login", Headers: []string{"X-Auth-Request-Email"}}}}
		n.sendTable()
	}

	browser := startChromium(t, front.config.HTTPS, provider.Listener.Addr().String())
	evaluate := func(expression string) string {
		t.Helper()
		value, err := chromedp.Run(browser, chromedp.Evaluate[string](expression, chromedp.EvalAwaitPromise))
		check(t, err)
		return value
	}
	visit := func(path string) string {
		t.Helper()
		check(t, chromedp.Do(browser, chromedp.Navigate("https://"+wikiHost+path)))
		return evaluate(`document.body.innerText`)
	}
	fetchForged := func(path string) string {
		t.Helper()
		return evaluate(`fetch(location.origin + "` + path + `", {redirect: "manual", headers: {"X-Auth-Request-Email": "forged", "x_auth_request_email": "forged"}})
			.then(r => r.type == "opaqueredirect" ? "redirect" : r.text())`)
	}
	const openSocket = `new Promise(done => {
		const socket = new WebSocket("wss://" + location.host + "/admin/socket")
		socket.onmessage = message => done(message.data)
		socket.onerror = () => done("refused")
	})`
	spellings := []string{"/admin", "//admin", "/ADMIN", "/admin;x"}

	provider.User = testidp.Claims{"sub": "eve", "email": "eve@elsewhere.example", "email_verified": true}
	if page := visit("/admin"); !strings.Contains(page, "403") {
		t.Errorf("page of a visitor from another company = %q, want oauth2-proxy's refusal", page)
	}
	expect(t, "an open page", visit("/"), "/ []")
	expect(t, "protocol", evaluate(`performance.getEntriesByType("navigation")[0].nextHopProtocol`), "h2")
	expect(t, "an open page with forged headers", fetchForged("/"), "/ []")
	for _, path := range spellings {
		expect(t, "anonymous "+path, fetchForged(path), "redirect")
	}
	expect(t, "an anonymous WebSocket", evaluate(openSocket), "refused")
	expect(t, "requests that reached the application", reached.Load(), 0)

	provider.User = testidp.Claims{"sub": "anna", "email": "anna@example.org", "email_verified": true}
	expect(t, "page after the sign-in", visit("/admin/page?tab=2"), "/admin/page?tab=2 "+staffVisitor)
	for _, path := range spellings {
		expect(t, path+" with forged headers", fetchForged(path), path+" "+staffVisitor)
	}
	expect(t, "a WebSocket", evaluate(openSocket), staffVisitor)
}
