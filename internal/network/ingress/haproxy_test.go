package ingress

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// haproxyConfig has a frontend in HTTP mode, which calls the ingress over HTTP or over TLS without a server name, and
// frontends in TCP mode with both versions of the PROXY protocol. Like cloud balancers, it passes on the visitor's headers.
const haproxyConfig = `global
  maxconn 100
  stats socket "$DIR/stats"
defaults
  timeout connect 20s
  timeout client 1m
  timeout server 1m
  timeout check 20s
  option httpchk GET ` + healthPath + `
  default-server check inter 2s verify none  # the interval also limits the TLS handshake of a check
frontend http-mode
  mode http
  bind "$HTTP_MODE" ssl crt "$DIR/shop.pem" alpn h2,http/1.1
  option forwardfor
  http-request set-header X-Forwarded-Proto https
  use_backend encrypted if { path /encrypted }
  default_backend plain
backend plain
  mode http
  server ingress "$HTTP"
backend encrypted
  mode http
  server ingress "$HTTPS" ssl
listen proxy-v1
  bind "$PROXY_V1"
  server ingress "$HTTPS" send-proxy check-ssl check-send-proxy
listen proxy-v2
  bind "$PROXY_V2"
  server ingress "$HTTPS" send-proxy-v2 proxy-v2-options crc32c check-ssl check-send-proxy
listen proxy-plain
  bind "$PROXY_PLAIN"
  server ingress "$HTTP" send-proxy-v2
`

// startHAProxy returns the frontends' addresses, and a function that counts the servers that passed their last health check.
func startHAProxy(t *testing.T, n *node) (frontends map[string]string, healthy func() int) {
	program := testenv.RequireInstalled(t, "/usr/sbin/haproxy")
	dir, certificate := t.TempDir(), n.table.Certificates[0]
	check(t, os.WriteFile(filepath.Join(dir, "shop.pem"), []byte(certificate.Chain+certificate.Key), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "haproxy.cfg"), []byte(haproxyConfig), 0o600))
	var output testenv.Buffer
	cmd := exec.CommandContext(t.Context(), program, "-db", "-f", filepath.Join(dir, "haproxy.cfg"))
	cmd.Env, cmd.Stderr = []string{"DIR=" + dir, "HTTP=" + n.config.HTTP, "HTTPS=" + n.config.HTTPS}, &output
	frontends = map[string]string{}
	for _, name := range []string{"HTTP_MODE", "PROXY_V1", "PROXY_V2", "PROXY_PLAIN"} {
		frontends[name] = testenv.FreeAddress(t)
		cmd.Env = append(cmd.Env, name+"="+frontends[name])
	}
	check(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Wait()
		if t.Failed() {
			t.Log(output.String())
		}
	})
	return frontends, func() int {
		conn, err := net.Dial("unix", filepath.Join(dir, "stats"))
		if err != nil {
			return -1
		}
		defer conn.Close()
		fmt.Fprintln(conn, "show stat")
		return strings.Count(readAll(conn), "L7OK,200,")
	}
}

func TestBehindHAProxy(t *testing.T) {
	balancer := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.Host, "|", r.Header.Get("X-Real-Ip"), r.Header.Get("Forwarded"))
			for _, name := range []string{"For", "Proto", "Host", "Port", "Prefix"} {
				fmt.Fprint(w, "|", strings.Join(r.Header.Values("X-Forwarded-"+name), ","))
			}
		})
		frontends, healthy := startHAProxy(t, front)
		eventually(t, "all health checks to pass", func() bool { return healthy() == 5 })

		visitor := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 7)}}
		const direct, proxied = "200 shop.test|127.0.0.7|127.0.0.7|https|shop.test|443|", "200 shop.test|127.0.0.7|127.0.0.7, 127.0.0.1|https|shop.test|443|"
		for _, c := range []struct{ frontend, url, want string }{
			{"HTTP_MODE", shopURL, proxied},
			{"HTTP_MODE", shopURL + "/encrypted", proxied},
			{"PROXY_V1", shopURL, direct},
			{"PROXY_V2", shopURL, direct},
			{"PROXY_PLAIN", "http://" + shop + "/cart", "308 https://shop.test/cart"},
		} {
			for _, http2 := range []bool{false, true} {
				client := front.client(http2)
				client.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
					return visitor.DialContext(ctx, "tcp", frontends[c.frontend])
				}
				request := must(http.NewRequest(http.MethodGet, c.url, nil))
				request.Header = http.Header{
					"X-Forwarded-For": {"192.0.2.6, 127.0.0.1"}, "X-Real-Ip": {"192.0.2.6"}, "Forwarded": {"for=192.0.2.6;host=other.test"},
					"X-Forwarded-Host": {"other.test"}, "X-Forwarded-Port": {"1@other.test"}, "X-Forwarded-Prefix": {"//other.test"},
					"X-Forwarded-Proto": {"https"},
				}
				expect(t, fmt.Sprintf("%s through %s, HTTP/2 %t", c.url, c.frontend, http2), summary(client.RoundTrip(request)), c.want)
			}
		}
		front.shutdown()
		eventually(t, "all health checks to fail", func() bool { return healthy() == 0 })
	}, func(c *Config) { c.TrustedProxies, c.ProxyProtocol = balancer, balancer })
}
