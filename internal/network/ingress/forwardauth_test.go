package ingress

import (
	"bufio"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

const (
	signInHost   = "login.test"
	staffAuth    = "auth-staff"
	session      = "Cookie: session=valid"
	staffVisitor = "[X-Auth-Request-Email=anna@example.org]"
	signInPage   = "302 https://login.test/start"
)

var forgedEmails = []string{
	"X-Auth-Request-Email: forged", "x-auth-request-email: forged", "X_Auth_Request_Email: forged", "X-AUTH_REQUEST.EMAIL: forged",
}

// checkSession is a sign-in module.
func checkSession(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Cookie") != "session=valid" {
		w.Header().Set("Location", "https://login.test/start")
		w.WriteHeader(http.StatusFound)
		return
	}
	w.Header().Set("X-Auth-Request-Email", "anna@example.org")
	w.Header().Set("X-Auth-Request-Token", "not chosen")
	w.Header().Set("Set-Cookie", "session=refreshed")
	w.WriteHeader(http.StatusAccepted)
}

func identityHeaders(r *http.Request) (found []string) {
	for name, values := range r.Header {
		if lower := strings.ToLower(name); lower[0] == 'x' && strings.Contains(lower, "request") {
			found = append(found, name+"="+strings.Join(values, ","))
		}
	}
	slices.Sort(found)
	return found
}

func echoVisitor(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Set-Cookie", "cart=1")
	fmt.Fprint(w, identityHeaders(r), readAll(r.Body))
}

func (n *node) deployModule(module string, handler http.HandlerFunc, routes ...control.Route) (kill func()) {
	kill, b := startApp(n.t, handler, routes...)
	b.ID = module + "/server"
	check(n.t, n.Set(n.t.Context(), b))
	return kill
}

func (n *node) deploySignIn(handler http.HandlerFunc) (kill func()) {
	return n.deployModule("login", handler, control.Route{Host: signInHost})
}

func TestAnonymousVisitorNeverReachesTheApplication(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		var reached atomic.Int64
		back.deploySignIn(checkSession)
		protect(front, back, func(http.ResponseWriter, *http.Request) { reached.Add(1) }, protectedRoutes(staffAuth)...)
		for _, path := range adminSpellings {
			expect(t, path, send(front.dial(true), "GET "+path, shop, forgedEmails...), signInPage)
		}
		expect(t, "a path that climbs", send(front.dial(true), "GET /x/../admin", shop)[:3], "400")
		expect(t, "a WebSocket", send(front.dial(true), "GET /admin", shop, "Connection: Upgrade", "Upgrade: websocket"), signInPage)
		expect(t, "an upgrade to h2c", send(front.dial(true), "GET /admin", shop, "Connection: Upgrade", "Upgrade: h2c"), signInPage)
		expect(t, "OPTIONS", send(front.dial(true), "OPTIONS /admin", shop), signInPage)
		expect(t, "another spelling of the host", send(front.dial(true), "GET /admin", "SHOP.test.:443"), signInPage)
		response := fetch(front.client(true), http.MethodGet, "/admin")
		expect(t, "protocol", response.ProtoMajor, 2)
		expect(t, "HTTP/2", summary(response, nil), signInPage)
		expect(t, "requests that reached the application", reached.Load(), 0)
	})
}

func TestOnlyTheSignInModuleSetsItsHeaders(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploySignIn(checkSession)
		back.deployModule("blog", echoVisitor, control.Route{Host: shop, Path: "/blog"})
		protect(front, back, echoVisitor, append(protectedRoutes(staffAuth), control.Route{Host: "open.test"})...)
		front.table.Routes = append(front.table.Routes, control.MeshRoute{Host: shop, Path: "/blog", Port: 1, Module: "blog"})
		front.sendTable()
		lines := append([]string{session, "Connection: X-Auth-Request-Email"}, forgedEmails...)
		for _, path := range adminSpellings {
			expect(t, path, send(front.dial(true), "GET "+path, shop, lines...), "200 "+staffVisitor)
		}
		expect(t, "an open path", send(front.dial(true), "GET /", shop, forgedEmails...), "200 []")
		expect(t, "another module's path", send(front.dial(true), "GET /blog", shop, forgedEmails...), "200 []")
		expect(t, "the module's open host name", send(front.dial(true), "GET /", "open.test", forgedEmails...), "200 []")

		response := fetch(front.client(true), http.MethodGet, "/admin", "Cookie", "session=valid", "x_auth_request_email", "forged")
		expect(t, "cookies", fmt.Sprint(response.Header["Set-Cookie"]), "[session=refreshed cart=1]")
		expect(t, "Cache-Control", response.Header.Get("Cache-Control"), "private")
		expect(t, "HTTP/2", summary(response, nil), "200 "+staffVisitor)

		back.deploySignIn(reply("allowed, without the header"))
		expect(t, "a header that the module omits", send(front.dial(true), "GET /admin", shop, forgedEmails...), "200 []")
	})
}

func TestSignInModuleGetsADescriptionOfTheRequest(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		checks := make(chan string, 1)
		back.deploySignIn(func(w http.ResponseWriter, r *http.Request) {
			text := fmt.Sprintf("%s %s%s %q %q", r.Method, r.Host, r.RequestURI, readAll(r.Body), identityHeaders(r))
			for name := range strings.FieldsSeq("X-Forwarded-Method X-Forwarded-Proto X-Forwarded-Host X-Forwarded-Uri X-Forwarded-For Authorization X-Original-Url") {
				text += " " + strings.Join(r.Header[name], ",")
			}
			checks <- text
			checkSession(w, r)
		})
		protect(front, back, echoVisitor, control.Route{Host: shop, PasswordID: staffAuth})
		body := strings.Repeat("x", 2*maxBufferedBody)
		request := must(http.NewRequest(http.MethodPut, shopURL+"/a%2Fb?c=d", strings.NewReader(body)))
		request.Header = http.Header{"Cookie": {"session=valid"}, "Authorization": {"Bearer token"}}
		for forged := range strings.FieldsSeq("X-Forwarded-Uri X-Forwarded-Method X-Forwarded-Host X-Original-Url X-Auth-Request-Email") {
			request.Header.Set(forged, "forged")
		}
		expect(t, "response", summary(front.client(false).RoundTrip(request)), "200 "+staffVisitor+body)
		expect(t, "check", <-checks, `GET login.test/check?group=staff "" [] PUT https shop.test /a%2Fb?c=d 127.0.0.1 Bearer token `)
		expect(t, "a path that climbs", send(front.dial(true), "GET /public/../admin", shop, session)[:3], "400")
	})
}

func TestSignedInVisitorOpensAWebSocket(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploySignIn(checkSession)
		protect(front, back, func(w http.ResponseWriter, r *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				return
			}
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", identityHeaders(r), "\n")
		}, control.Route{Host: shop, PasswordID: staffAuth})
		conn := front.dial(true)
		fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n", session, "\r\n", forgedEmails[2], "\r\n\r\n")
		reader := bufio.NewReader(conn)
		expect(t, "cookie", must(http.ReadResponse(reader, nil)).Header.Get("Set-Cookie"), "session=refreshed")
		expect(t, "message", must(reader.ReadString('\n')), staffVisitor+"\n")
	})
}

func TestSignInModuleCanShareTheHostName(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.deployModule("login", checkSession, control.Route{Host: shop, Path: "/check"})
	protect(n, n, echoVisitor, control.Route{Host: shop, PasswordID: staffAuth})
	n.table.Routes = n.table.Routes[1:]
	n.sendTable()
	expect(t, "the application", send(n.dial(true), "GET /", shop, session), "200 "+staffVisitor)
	expect(t, "the sign-in module", send(n.dial(true), "GET /check/callback", shop, session), "202")

	check(t, n.Remove(t.Context(), "login/server"))
	n.deployModule("blog", reply("anyone"), control.Route{Host: shop, Path: "/check"})
	expect(t, "another module in its place", send(n.dial(true), "GET /", shop)[:3], "503")
}

func TestFailingSignInModuleClosesTheRoute(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		visit := func() string { return send(front.dial(true), "GET /admin", shop, session) }
		protect(front, back, echoVisitor, protectedRoutes(staffAuth)...)
		expect(t, "without a replica", visit()[:3], "503")
		kill := back.deploySignIn(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "broken", http.StatusInternalServerError) })
		expect(t, "its own error", visit(), "500 broken")
		kill()
		expect(t, "after a crash", visit()[:3], "503")
		back.deploySignIn(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
		expect(t, "without a response", visit()[:3], "503")
		back.deployModule("login", checkSession, control.Route{Host: signInHost, PasswordID: staffAuth})
		expect(t, "behind itself", visit()[:3], "503")
		expect(t, "an open path", send(front.dial(true), "GET /", shop), "200 []")
		front.expectNoErrors("shop")
		back.expectNoErrors("shop")
	})
}

func TestSilentSignInModuleTimesOut(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploySignIn(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		protect(front, back, echoVisitor, protectedRoutes(staffAuth)...)
		expect(t, "status", send(front.dial(true), "GET /admin", shop, session)[:3], "503")
	}, func(c *Config) { c.timeouts.signIn = 20 * time.Millisecond })
}
