package ingress

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

func TestRouting(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		routes := []control.Route{
			{Host: shop}, {Host: shop, Path: "/api/", StripPath: true}, {Host: shop, Path: "/api/v2"},
			{Host: "www.test", Redirect: shopURL + "/"}, {Host: shop, Path: "/old", StripPath: true, Redirect: shopURL + "/new"},
			{Host: shop, Path: "/manual", StripPath: true, Redirect: shopURL + "/docs/"},
		}
		back.deploy(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintln(w, r.RequestURI, r.Header.Get("X-Forwarded-Prefix"))
		}, routes...)
		for _, route := range routes {
			front.table.Routes = append(front.table.Routes, control.MeshRoute{Route: route})
		}
		front.table.ACMEThumbprint = "thumbprint"
		front.sendTable()
		for _, c := range []struct{ request, host, want string }{
			{"GET /a//b%2Fc?x=1;y=%zz", shop, "200 /a//b%2Fc?x=1;y=%zz"},
			{"GET /", "SHOP.test.:8443", "200 /"},
			{"GET /api?q", shop, "200 /?q /api"},
			{"GET /%61pi/a%2Fb", shop, "200 /a%2Fb /api"},
			{"GET /files/a%2Fb|c%2B%3b", shop, "200 /files/a%2Fb%7Cc%2B%3b"},
			{"GET /api/x^1/{é}/a%2Fb", shop, "200 /x%5E1/%7B%C3%A9%7D/a%2Fb /api"},
			{"GET /api%2fa%2Fb", shop, "200 /a%2Fb /api"},
			{"GET //static//x", shop, "200 //static//x"},
			{"GET /apiary", shop, "200 /apiary"},
			{"GET /api/v2/x", shop, "200 /api/v2/x"},
			{"GET /api/%2e%2e/x", shop, `400 The path must start with "/" and have no ".." segment.`},
			{"POST /a%20b?c", "www.test", "308 https://shop.test/a%20b?c"},
			{"GET /old/page", shop, "308 https://shop.test/new/page"},
			{"GET /old/a%2Fb|c", shop, "308 https://shop.test/new/a%2Fb%7Cc"},
			{"GET /old", shop, "308 https://shop.test/new"},
			{"GET /old?v=2", shop, "308 https://shop.test/new?v=2"},
			{"GET /old/", shop, "308 https://shop.test/new/"},
			{"GET /manual", shop, "308 https://shop.test/docs/"},
			{"GET /manual/a", shop, "308 https://shop.test/docs/a"},
			{"GET /", "other.test", "404 No route matches this host name and path."},
			{"GET /", "shop.test:1,other.test", "404 No route matches this host name and path."},
			{"CONNECT shop.test:443", shop, "405 The ingress does not support CONNECT."},
		} {
			expect(t, c.request, send(front.dial(true), c.request, c.host), c.want)
		}
		plain := front.dial(false)
		expect(t, "HTTP", send(plain, "GET /api/a?b", shop), fmt.Sprintf("308 %s:%d/api/a?b", shopURL, front.server.https.port()))
		expect(t, "challenge", send(plain, "GET /.well-known/acme-challenge/a-B_1", "new.test"), "200 a-B_1.thumbprint")
		expect(t, "invalid challenge", send(plain, "GET /.well-known/acme-challenge/<b>", "new.test")[:3], "404")
	})
}

func TestCompleteEscapingKeepsEscapesBesideAnyByte(t *testing.T) {
	for c := range 256 {
		target := "/a%2Fb/" + string([]byte{byte(c)})
		if u, err := url.ParseRequestURI(target); err == nil {
			u.RawPath = completeEscaping(u.RawPath)
			expect(t, fmt.Sprintf("start of %q", target), u.EscapedPath()[:7], "/a%2Fb/")
		}
	}
}

func FuzzStripPrefix(f *testing.F) {
	for _, seed := range []string{"/é", "/%C3%a9/a%2Fb", "/é%2Fx", "/é//x?y"} {
		f.Add(seed)
	}
	all := buildRoutes([]control.MeshRoute{{Host: shop, Path: "/é"}}, nil, conditions{})
	f.Fuzz(func(t *testing.T, target string) {
		u, err := url.ParseRequestURI(target)
		if err != nil || all.match(shop, u.Path) == nil {
			return
		}
		original := u.Path
		stripPrefix(u, "/é")
		expect(t, "first byte", u.RequestURI()[0], '/')
		expect(t, "prefix and rest", "/é"+must(url.PathUnescape(u.EscapedPath())), original)
	})
}

func TestForwardedHeaders(t *testing.T) {
	run := func(secure bool, want string, option func(*Config)) {
		eachPath(t, func(t *testing.T, front, back *node) {
			back.deploy(func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprint(w, r.Host, "|", r.Header.Get("X-Real-IP"), r.Header.Get("X_Real_IP"), r.Header.Get("Upgrade"))
				for _, name := range []string{"For", "Proto", "Host", "Port", "User", "Prefix"} {
					fmt.Fprint(w, "|", r.Header.Get("X-Forwarded-"+name))
				}
			})
			expect(t, "headers", send(front.dial(secure), "GET /", shop, "X-Forwarded-For: 192.0.2.1, 192.0.2.2, 127.0.0.9",
				"X-Forwarded-Proto: https", "X-Forwarded-Host: outer.test:444", "X-Forwarded-User: root", "X-Forwarded-Prefix: /outer",
				"X-Real-IP: 192.0.2.3", "X_Real_IP: 192.0.2.4", "Connection: Upgrade", "Upgrade: h2c"), "200 shop.test|"+want)
		}, option)
	}
	proxies, headers := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, []string{"X-Forwarded-Host", "X-Forwarded-User"}
	const chain = "192.0.2.2|192.0.2.2, 127.0.0.9, 127.0.0.1"
	run(true, "127.0.0.1|127.0.0.1|https|shop.test|443||", func(c *Config) { c.TrustedHeaders = headers })
	run(false, "127.0.0.1|127.0.0.1|http|shop.test|80||", func(c *Config) { c.AllowHTTP = true })
	run(false, chain+"|https|shop.test|443||", func(c *Config) { c.TrustedProxies = proxies })
	run(false, chain+"|https|outer.test:444|444|root|", func(c *Config) { c.TrustedProxies, c.TrustedHeaders = proxies, headers })
}

func TestForwardedPortIsAcceptedOnlyFromATrustedProxy(t *testing.T) {
	for network, want := range map[string]string{"127.0.0.0/8": "200 8443", "192.0.2.0/24": "200 443"} {
		n := startMesh(t, 1, func(c *Config) { c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix(network)} })[0]
		n.deploy(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("X-Forwarded-Port")) })
		expect(t, "port with trust in "+network, send(n.dial(true), "GET /", shop, "X-Forwarded-Port: 8443"), want)
	}
}

func TestCertificateSelection(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.table.Certificates = []control.Certificate{issue(testCA, "a.shop.test"), issue(testCA, "*.shop.test"), {Hosts: []string{"bad.test"}}}
	n.sendTable()
	for host, want := range map[string]string{
		"A.shop.test": "a.shop.test", "b.shop.test": "*.shop.test",
		"c.b.shop.test": "remote error: tls: unrecognized name", "bad.test": "remote error: tls: internal error",
	} {
		conn, err := tls.Dial("tcp", n.config.HTTPS, clientTLS(host))
		if err != nil {
			expect(t, host, err.Error(), want)
			continue
		}
		expect(t, host, conn.ConnectionState().PeerCertificates[0].Subject.CommonName, want)
		conn.Close()
	}
}

func TestLimits(t *testing.T) {
	// Each node shortens only the timeouts that its requests should reach. On a busy machine, others could expire first.
	start := func(options ...func(*Config)) *node {
		n := startMesh(t, 1, options...)[0]
		n.deploy(func(_ http.ResponseWriter, r *http.Request) {
			readAll(r.Body)
			<-r.Context().Done()
		})
		return n
	}
	standard := start()
	shortStall := start(func(c *Config) { c.timeouts.stall = 300 * time.Millisecond })
	shortHeader := start(func(c *Config) { c.timeouts.header, c.timeouts.response = time.Second, 1500*time.Millisecond })

	silent, unrouted := shortHeader.dial(false), shortStall.dial(false)
	expect(t, "unused body", send(unrouted, "POST /", "other.test", "Content-Length: 10")[:3], "404")
	for _, c := range []struct {
		node         *node
		header, want string
	}{
		{standard, "Cookie: " + strings.Repeat("x", maxHeaderBytes+8192), "431"},
		{shortStall, "Content-Length: 10", "408"},
		{shortStall, "Content-Length: 100000", "408"},
		{standard, "Transfer-Encoding: chunked\r\n\r\nnot a size", "400"},
	} {
		expect(t, fmt.Sprintf("status with %.30q", c.header), send(c.node.dial(true), "POST /", shop, c.header)[:3], c.want)
	}
	body, _ := io.Pipe()
	expect(t, "stalled HTTP/2 upload", summary(shortStall.client(true).RoundTrip(must(http.NewRequest(http.MethodPost, shopURL, body))))[:3], "408")

	// The header timeout also limits the TLS handshake, so opening the connection can take several attempts.
	client := shortHeader.client(true)
	eventually(t, "an HTTP/2 connection", func() bool {
		request := must(http.NewRequest(http.MethodGet, shopURL, nil))
		request.Host = "other.test"
		return strings.HasPrefix(summary(client.RoundTrip(request)), "404")
	})
	// This also shows that the header timeout does not end an HTTP/2 connection.
	expect(t, "slow application", post(client, "x"), "504 The application did not respond in time.")
	for _, conn := range []io.Reader{silent, unrouted} {
		_, err := io.ReadAll(conn)
		check(t, err)
	}
}

func TestConnectionLimit(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.server.http.open.Add(maxConnections - 1)
	served := func(conn net.Conn) bool { return strings.HasPrefix(send(conn, "GET /", shop), "308") }
	last := n.dial(false)
	expect(t, "served at the limit", served(last), true)
	expect(t, "served above the limit", served(n.dial(false)), false)
	last.Close()
	eventually(t, "a free connection", func() bool { return served(n.dial(false)) })
}

func TestAccessLogAndMetrics(t *testing.T) {
	log := must(os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer log.Close()
	n := startMesh(t, 1, func(c *Config) { c.AccessLog, c.Metrics = log, "127.0.0.1:0" })[0]
	n.deploy(reply("hello"))
	send(n.dial(true), "GET /cart?token=secret", shop, `User-Agent: "quoted"`)
	type accessEntry struct {
		Time                                         time.Time
		Status, Bytes                                int
		Client, Method, Host, Path, Protocol, Module string
		UserAgent                                    string `json:"user-agent"`
	}
	var entry accessEntry
	eventually(t, "a log line", func() bool { return json.Unmarshal(must(os.ReadFile(log.Name())), &entry) == nil })
	expect(t, "entry", entry, accessEntry{
		Time: entry.Time, Client: "127.0.0.1", Method: "GET", Host: shop, Path: "/cart",
		Protocol: "HTTP/1.1", Status: 200, Bytes: 5, Module: "shop", UserAgent: `"quoted"`,
	})

	check(t, log.Truncate(maxLogFile))
	expect(t, "response with a full log", send(n.dial(true), "GET /", shop), "200 hello")
	for _, line := range []string{`mesh_ingress_requests_total{code="200",module="shop"} 2`, "mesh_ingress_access_log_dropped_total 1"} {
		eventually(t, line, func() bool {
			return strings.Contains(summary(http.Get("http://"+n.server.listeners[2].Addr().String()+"/metrics")), line)
		})
	}
	expect(t, "log size", must(log.Stat()).Size(), maxLogFile)
}
