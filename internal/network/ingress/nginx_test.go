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
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

const nginxStreamModule = "/usr/lib/nginx/modules/ngx_stream_module.so"

// nginxConfig surrounds the manual's three blocks with the owner's own site.
const nginxConfig = `load_module ` + nginxStreamModule + `;
daemon off; master_process off; pid nginx.pid;
events {}
%s
http {
  access_log off;
  client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
  server {
    listen 80;
    %s
    ssl_certificate own.pem; ssl_certificate_key own.pem; ssl_protocols TLSv1.3;
    location / { return 200 "own site for $remote_addr"; }
    location /old { return 308 /new; }
  }
  %s
}`

// startNginx returns the addresses that replace the ports 80 and 443.
func startNginx(t *testing.T, n *node) map[string]string {
	testenv.SkipShort(t)
	if _, err := os.Stat(nginxStreamModule); err != nil {
		t.Skip("nginx is not installed; run scripts/deps")
	}
	blocks := must(testenv.CodeBlocks("../../../docs/getting-started/setup.md"))
	blocks = blocks[slices.IndexFunc(blocks, func(block string) bool { return strings.HasPrefix(block, "stream {") }):]
	public := map[string]string{"80": testenv.FreeAddress(t), "443": testenv.FreeAddress(t)}
	config := strings.NewReplacer(
		"listen 80", "listen "+public["80"], "listen 443", "listen "+public["443"], "listen [::]", "#", "apps.example.org", "test",
		"127.0.0.1:7480", n.config.HTTP, "127.0.0.1:7483", n.config.HTTPS, "127.0.0.1:7484", testenv.FreeAddress(t),
	).Replace(fmt.Sprintf(nginxConfig, blocks[0], blocks[1], blocks[2]))
	dir := t.TempDir()
	certificate := issue(testCA, "own.example")
	check(t, os.WriteFile(filepath.Join(dir, "own.pem"), []byte(certificate.Chain+certificate.Key), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600))
	cmd := exec.CommandContext(t.Context(), "/usr/sbin/nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	cmd.Stderr = t.Output()
	check(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	eventually(t, "nginx to listen", func() bool {
		_, err := os.Stat(filepath.Join(dir, "nginx.pid"))
		return err == nil
	})
	return public
}

func TestBehindNginxAsInTheManual(t *testing.T) {
	proxy := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	n := startMesh(t, 1, func(c *Config) { c.TrustedProxies, c.ProxyProtocol = proxy, proxy })[0]
	n.table.ACMEThumbprint = "thumbprint"
	n.sendTable()
	n.deploy(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "shop for ", r.Header.Get("X-Real-Ip"), " at ", r.Header.Get("X-Forwarded-Port"))
	})
	public := startNginx(t, n)
	visitor := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 7)}}
	client := &http.Transport{TLSClientConfig: clientTLS(""), DisableKeepAlives: true}
	client.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return visitor.DialContext(ctx, "tcp", public[port])
	}
	for name, c := range map[string]struct{ url, want string }{
		"an application":         {shopURL, "200 shop for 127.0.0.7 at 443"},
		"the redirect to HTTPS":  {"http://shop.test/cart", "308 https://shop.test/cart"},
		"an ACME challenge":      {"http://new.test/.well-known/acme-challenge/token", "200 token.thumbprint"},
		"the owner's site":       {"https://own.example", "200 own site for 127.0.0.7"},
		"the owner's plain site": {"http://own.example", "200 own site for 127.0.0.7"},
		"the owner's redirect":   {"https://own.example/old", "308 https://own.example/new"},
	} {
		t.Run(name, func(t *testing.T) {
			request := must(http.NewRequest(http.MethodGet, c.url, nil))
			request.Header = http.Header{"X-Forwarded-For": {"192.0.2.6"}, "X-Forwarded-Proto": {"https"}}
			got, _, _ := strings.Cut(summary(client.RoundTrip(request)), "<html>") // nginx adds a page to a redirect
			expect(t, c.url, got, c.want)
		})
	}
}
