package ingress

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	officeList, emptyList = "from-office", "from-nobody"
	officeClient          = "192.0.2.7"
	otherClient           = "198.51.100.7"
)

// adminSpellings are the paths that some application takes for /admin.
var adminSpellings = []string{"/admin", "/admin/x", "/%61dmin", "//admin", "/./admin/x", "/ADMIN", "/admin;x", `/\admin`, "/x/..;/admin", "/admin%2Fx"}

func behindBalancer(c *Config) { c.ProxyProtocol = loopback }

// protectedRoutes returns an open route, and /admin with the given password-id.
func protectedRoutes(ids string) []control.Route {
	return []control.Route{{Host: shop}, {Host: shop, Path: "/admin", PasswordID: ids}}
}

// sendRoutes sends a table with shop's routes, a sign-in module's, and all conditions.
func (n *node) sendRoutes(routes ...control.Route) {
	nodes := n.table.Routes[0].Nodes
	n.table.Routes = []control.MeshRoute{{Host: signInHost, Port: 1, Module: "login", Nodes: nodes}}
	for _, r := range routes {
		n.table.Routes = append(n.table.Routes, control.MeshRoute{Route: r, Module: "shop", Nodes: nodes})
	}
	n.table.Passwords = []control.Password{{ID: "p", User: "admin", Salt: "salt", Hash: control.HashPassword("salt", adminPassword)}}
	n.table.Conditions = []access.Condition{
		{ID: officeList, From: []string{"192.0.2.0/24", "2001:db8:1::/48"}},
		{ID: emptyList, From: []string{"203.0.113.1"}},
		{ID: "from-loopback", From: []string{"127.0.0.0/8"}},
		{ID: staffAuth, Auth: &access.ForwardAuth{Module: "login", Path: "/check?group=staff", Headers: []string{"x-auth-request-email"}}},
	}
	n.sendTable()
}

// protect deploys an application with the routes on back, and tells both nodes.
func protect(front, back *node, handler http.HandlerFunc, routes ...control.Route) {
	back.deploy(handler, routes...)
	front.sendRoutes(routes...)
	back.sendRoutes(routes...)
}

// visitFrom sends a request as a balancer with the PROXY protocol would.
func (n *node) visitFrom(client, path string, lines ...string) string {
	conn := must(net.Dial("tcp", n.config.HTTPS))
	defer conn.Close()
	if strings.Contains(client, ":") {
		fmt.Fprintf(conn, "PROXY TCP6 %s ::1 5000 443\r\n", client)
	} else {
		fmt.Fprintf(conn, "PROXY TCP4 %s 127.0.0.1 5000 443\r\n", client)
	}
	return send(tls.Client(conn, clientTLS(shop)), "GET "+path, shop, lines...)
}

func TestAddressListJudgesTheTrueClient(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		protect(front, back, reply("page"), protectedRoutes(officeList)...)
		forged := []string{"X-Forwarded-For: " + officeClient, "X-Real-IP: " + officeClient, "Forwarded: for=" + officeClient}
		for _, path := range adminSpellings {
			expect(t, path+" from the office", front.visitFrom(officeClient, path), "200 page")
			expect(t, path+" from elsewhere", front.visitFrom(otherClient, path, forged...)[:3], "403")
		}
		expect(t, "IPv6 inside", front.visitFrom("2001:db8:1:2::7", "/admin"), "200 page")
		expect(t, "IPv6 outside", front.visitFrom("2001:db8:2::7", "/admin")[:3], "403")
		expect(t, "an open path", front.visitFrom(otherClient, "/administer"), "200 page")
		expect(t, "a direct client", send(front.dial(true), "GET /admin", shop, forged...)[:3], "403")

		// The other ingress is on the loopback too, but is not the client.
		protect(front, back, reply("page"), control.Route{Host: shop, PasswordID: "from-loopback"})
		expect(t, "another client of a listed ingress", front.visitFrom(otherClient, "/")[:3], "403")
		direct := fetch(front.client(true), http.MethodGet, "/")
		expect(t, "Cache-Control", direct.Header.Get("Cache-Control"), "private")
		expect(t, "a listed direct client", summary(direct, nil), "200 page")
	}, behindBalancer)
}

func TestAddressListBehindATrustedProxy(t *testing.T) {
	n := startMesh(t, 1, func(c *Config) { c.TrustedProxies = loopback })[0]
	status := func(chain string) string {
		return send(n.dial(true), "GET /admin", shop, "X-Forwarded-For: "+chain)[:3]
	}
	protect(n, n, reply("page"), protectedRoutes(officeList)...)
	expect(t, "the office", status(otherClient+", "+officeClient), "200")
	expect(t, "a forged first entry", status(officeClient+", "+otherClient), "403")
	protect(n, n, reply("page"), protectedRoutes("from-loopback")...)
	expect(t, "an unnamed client of a listed proxy", status("unknown"), "403")
}

func TestChallengesPassEveryCondition(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.table.ACMEThumbprint = "thumbprint"
	protect(n, n, reply("page"), control.Route{Host: shop, PasswordID: "p+" + emptyList + "+" + staffAuth})
	for _, secure := range []bool{false, true} {
		expect(t, "challenge", send(n.dial(secure), "GET /.well-known/acme-challenge/token", shop), "200 token.thumbprint")
	}
}

func TestRequestMustMeetEveryCondition(t *testing.T) {
	password := "Authorization: " + login("admin", adminPassword)
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploySignIn(checkSession)
		protect(front, back, echoVisitor, protectedRoutes("p+"+officeList+"+"+staffAuth)...)
		expect(t, "from elsewhere", front.visitFrom(otherClient, "/admin", password, session)[:3], "403")
		expect(t, "without the password", front.visitFrom(officeClient, "/admin", session)[:3], "401")
		expect(t, "without a session", front.visitFrom(officeClient, "/admin", password)[:3], "302")
		expect(t, "with all", front.visitFrom(officeClient, "/admin", password, session), "200 "+staffVisitor)

		// The application may take /ADMIN for either route.
		protect(front, back, reply("page"), control.Route{Host: shop, PasswordID: emptyList}, protectedRoutes(officeList)[1])
		expect(t, "/admin", front.visitFrom(officeClient, "/admin"), "200 page")
		expect(t, "/ADMIN", front.visitFrom(officeClient, "/ADMIN")[:3], "403")
	}, behindBalancer)
}

func TestReplicaRefusesWhatAStaleIngressHasNotChecked(t *testing.T) {
	nodes := startMesh(t, 2, behindBalancer)
	front, back := nodes[0], nodes[1]
	back.deploySignIn(checkSession)
	for _, c := range []struct{ name, known, deployed string }{
		{"no list", "", emptyList},
		{"only the password", "p", "p+" + emptyList},
		{"a looser list", officeList, emptyList},
		{"no sign-in", officeList, officeList + "+" + staffAuth},
		{"no password", officeList, "p+" + officeList},
	} {
		t.Run(c.name, func(t *testing.T) {
			protect(back, back, reply("page"), protectedRoutes(c.deployed)...)
			front.sendRoutes(protectedRoutes(c.known)...)
			for _, path := range []string{"/admin", "//admin"} {
				expect(t, path, front.visitFrom(officeClient, path, session, "Authorization: "+login("admin", adminPassword))[:3], "503")
			}
		})
	}
	t.Run("a client of both lists, while a deploy changes the list", func(t *testing.T) {
		protect(back, back, reply("page"), protectedRoutes(officeList)...)
		front.sendRoutes(protectedRoutes("from-wider")...)
		front.table.Conditions = append(front.table.Conditions, access.Condition{ID: "from-wider", From: []string{"0.0.0.0/0"}})
		front.sendTable()
		expect(t, "response", front.visitFrom(officeClient, "/admin"), "200 page")
	})
}

func TestRequestWaitsWhileADeployChangesTheProtection(t *testing.T) {
	const otherAuth = "auth-other"
	for _, c := range []struct{ name, old, next string }{
		{"another sign-in", staffAuth, otherAuth},
		{"no sign-in", staffAuth, ""},
		{"no password", "p", ""},
		{"a list that admits the client", emptyList, officeList},
	} {
		t.Run(c.name, func(t *testing.T) {
			nodes := startMesh(t, 2, behindBalancer)
			front, back := nodes[0], nodes[1]
			back.deploySignIn(checkSession)
			protect(front, back, reply("old"), protectedRoutes(c.old)...)
			for _, n := range nodes {
				n.sendRoutes(protectedRoutes(c.next)...)
				n.table.Conditions = append(n.table.Conditions, access.Condition{ID: otherAuth, Auth: &access.ForwardAuth{Module: "login"}})
				n.sendTable()
			}
			checked := &pass{module: "shop", path: "/admin", client: netip.MustParseAddr(officeClient), screened: []string{c.next}, signedIn: []string{c.next}}
			peers := front.server.inputs.current.Load().peers
			route := front.server.inputs.current.Load().routes.exact(shop, "/admin")
			_, err := peers.openTunnel(t.Context(), peers.candidates(route.nodes)[0], route, checked, "/", false, testenv.Timeout)
			expect(t, "refusal of the old container's node", err, errHeld)

			response := make(chan string, 1)
			go func() { response <- front.visitFrom(officeClient, "/admin", session) }()
			eventually(t, "the request to wait", func() bool { return front.server.waiting.Load() > 0 || len(response) > 0 })
			back.deploy(reply("next"), protectedRoutes(c.next)...)
			expect(t, "response", <-response, "200 next")
		})
	}
}

func TestConditionThatTheTableLacksClosesTheRoute(t *testing.T) {
	n := startMesh(t, 1, behindBalancer)[0]
	n.deploySignIn(checkSession)
	for ids, closed := range map[string][]string{officeList: {"/admin", "//admin"}, staffAuth: {"/admin", "/"}} {
		protect(n, n, reply("page"), protectedRoutes(ids)...)
		n.table.Conditions = nil // as from an older controller or host
		n.sendTable()
		for _, path := range closed {
			expect(t, ids+" "+path, n.visitFrom(officeClient, path, session)[:3], "503")
		}
	}
	n.expectNoErrors("shop")
}

// expectNoErrors checks that a module has no failed request, neither for its release nor in the metrics.
func (n *node) expectNoErrors(module string) {
	n.t.Helper()
	n.server.inputs.mu.Lock() // the server reloads its backends in the background
	backends := n.server.inputs.backends
	n.server.inputs.mu.Unlock()
	for _, b := range backends {
		if strings.HasPrefix(b.ID, module+"/") {
			expect(n.t, "errors of "+b.ID, n.history(b.historyID).Total.Errors, 0)
		}
	}
	eventually(n.t, "the requests to be counted", func() bool { return n.server.active.Load() == 0 })
	expect(n.t, "errors in the metrics", must(newTrafficRecorder(n.config, n.server.metrics).readTotals())[module].Errors, 0)
}

func TestPassSurvivesATunnel(t *testing.T) {
	sent := pass{authenticated, "login", "/a b&c", netip.MustParseAddr("2001:db8::7"), []string{"auth-a", "auth-b"}, []string{"auth-b"}}
	got := parsePass(sent.query())
	if fmt.Sprint(*got) != fmt.Sprint(sent) || !slices.Equal(got.screened, sent.screened) {
		t.Errorf("pass = %+v, want %+v", *got, sent)
	}
}
