package ingress

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}

func echoClient(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, r.Header.Get("X-Real-Ip"), "|", r.Header.Get("X-Forwarded-For"))
}

func TestClientIsTheLastUntrustedHop(t *testing.T) {
	n := startMesh(t, 1, func(c *Config) { c.TrustedProxies = loopback })[0]
	n.deploy(echoClient)
	for header, want := range map[string]string{
		"192.0.2.7:51234":                   "192.0.2.7|192.0.2.7, 127.0.0.1",
		"[2001:db8::7]:51234":               "2001:db8::7|2001:db8::7, 127.0.0.1",
		"2001:db8::7":                       "2001:db8::7|2001:db8::7, 127.0.0.1",
		"192.0.2.6,192.0.2.7, 127.0.0.9:80": "192.0.2.7|192.0.2.7, 127.0.0.9, 127.0.0.1",
		"::ffff:192.0.2.7":                  "192.0.2.7|192.0.2.7, 127.0.0.1",
		"fe80::1%<script>":                  "fe80::1|fe80::1, 127.0.0.1",
		"192.0.2.6, unknown":                "127.0.0.1|127.0.0.1",
		"":                                  "127.0.0.1|127.0.0.1",
	} {
		expect(t, header, send(n.dial(true), "GET /", shop, "X-Forwarded-For: "+header), "200 "+want)
	}
}

func FuzzOriginOf(f *testing.F) {
	f.Add("192.0.2.6, [2001:db8::7]:1, 127.0.0.9")
	f.Fuzz(func(t *testing.T, forged string) {
		r := &http.Request{RemoteAddr: "127.0.0.1:1", Header: http.Header{"X-Forwarded-For": {forged}}}
		for hop := range strings.SplitSeq(originOf(r, loopback).chain, ", ") {
			must(netip.ParseAddr(hop))
		}
		r.Header["X-Forwarded-For"][0] += ", 192.0.2.7"
		expect(t, "chain", originOf(r, loopback).chain, "192.0.2.7, 127.0.0.1")
	})
}

func TestHealthCheckFailsOnlyWhenTheNodeCannotServe(t *testing.T) {
	n := startMesh(t, 1, func(c *Config) { c.timeouts.quiet = time.Minute })[0]
	n.deploy(reply("application"))
	const request = "GET " + healthPath
	for _, host := range []string{n.config.HTTP, "[::1]", "balancer.test", shop} {
		for _, secure := range []bool{false, true} {
			conn := n.dial(secure)
			expect(t, "health of "+host, send(conn, request, host), "200 ok")
			conn.Close()
		}
	}
	checkWhileDraining := func(beforeShutdown func()) string {
		conn, server, shutdown := n.dial(false), n.server, n.shutdown
		expect(t, "health before the drain", send(conn, request, shop), "200 ok")
		beforeShutdown()
		go shutdown()
		defer shutdown() // returns only if the check's connection was closed
		<-server.draining.Done()
		return send(conn, request, shop)
	}
	expect(t, "health during an upgrade", checkWhileDraining(n.start), "200 ok")
	expect(t, "health while stopping", checkWhileDraining(func() {}), "503 The ingress is stopping.")

	check(t, os.Remove(filepath.Join(n.Dir, control.TableFile)))
	n.config.HTTP, n.config.HTTPS = "127.0.0.1:0", "127.0.0.1:0"
	n.start()
	n.config.HTTP, _ = n.server.Addresses()
	expect(t, "health without a table", send(n.dial(false), request, shop), "503 The ingress has not received its routes yet.")
}

func TestClientWithoutServerNameIsRoutedByHost(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.deploy(reply("ok"))
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		conn, err := tls.Dial("tcp", n.config.HTTPS, &tls.Config{InsecureSkipVerify: true, MaxVersion: version}) // an address is not sent as a name
		check(t, err)
		expect(t, "names in the certificate", len(conn.ConnectionState().PeerCertificates[0].DNSNames), 0)
		expect(t, "response", send(conn, "GET /", shop), "200 ok")
		conn.Close()
	}
}

const proxyHeader = "PROXY TCP4 192.0.2.7 192.0.2.1 51234 80\r\n"

func TestProxyProtocolIsReadOnlyFromBalancers(t *testing.T) {
	start := func(balancers []netip.Prefix) *node {
		n := startMesh(t, 1, func(c *Config) { c.ProxyProtocol, c.TrustedProxies, c.AllowHTTP = balancers, loopback, true })[0]
		n.deploy(echoClient)
		return n
	}
	request := func(n *node, preface string) string {
		return send(n.dial(false), preface+"GET /", shop, "X-Forwarded-For: 192.0.2.6")
	}
	n := start(loopback)
	n.dial(false) // a silent connection does not delay the others
	expect(t, "with a header", request(n, proxyHeader), "200 192.0.2.7|192.0.2.7")
	expect(t, "with IPv6", request(n, "PROXY TCP6 2001:db8::7 2001:db8::1 51234 80\r\n"), "200 2001:db8::7|2001:db8::7")
	expect(t, "without a header", request(n, ""), "200 192.0.2.6|192.0.2.6, 127.0.0.1")
	expect(t, "with the visitor's own header", request(n, proxyHeader+proxyHeader)[:3], "400")
	expect(t, "served with a malformed header", strings.HasPrefix(request(n, "PROXY TCP4 192.0.2.7\r\n"), "200"), false)
	expect(t, "without the setting", request(start(nil), proxyHeader)[:3], "400")
	expect(t, "from another network", request(start([]netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}), proxyHeader)[:3], "400")
}

func TestPeersInTheBalancersNetworkNeedNoProxyHeader(t *testing.T) {
	nodes := startMesh(t, 2, func(c *Config) { c.ProxyProtocol = loopback })
	nodes[1].deploy(echoClient)
	conn := must(net.Dial("tcp", nodes[0].config.HTTPS))
	defer conn.Close()
	fmt.Fprint(conn, proxyHeader)
	expect(t, "response", send(tls.Client(conn, clientTLS(shop)), "GET /", shop), "200 192.0.2.7|192.0.2.7")
}

func TestProxyProtocolPassesOnAHalfClose(t *testing.T) {
	n, received := startMesh(t, 1, func(c *Config) { c.ProxyProtocol, c.AllowHTTP = loopback, true })[0], make(chan string)
	n.deploy(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: raw\r\n\r\n")
		conn.(*net.TCPConn).CloseWrite()
		received <- readAll(conn)
	})
	conn := n.dial(false)
	expect(t, "response", send(conn, proxyHeader+"GET /", shop, "Connection: Upgrade", "Upgrade: raw"), "101")
	expect(t, "data", readAll(conn), "")
	fmt.Fprint(conn, "after the end")
	conn.Close()
	expect(t, "received", <-received, "after the end")
}
