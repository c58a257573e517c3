package apiclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"

	"golang.org/x/net/http/httpproxy"
)

// WithProxy makes the client honour HTTPS_PROXY and NO_PROXY, which it looks up with getenv, and returns the
// client. Call it before the first request. The controller's fingerprint is still verified when a proxy is
// used.
func (c *Client) WithProxy(getenv func(string) string) *Client {
	config := httpproxy.Config{
		HTTPSProxy: cmp.Or(getenv("HTTPS_PROXY"), getenv("https_proxy")),
		NoProxy:    cmp.Or(getenv("NO_PROXY"), getenv("no_proxy")),
	}
	controller, err := url.Parse(c.url)
	if err != nil {
		return c // the first request will report the invalid URL
	}
	proxy, err := config.ProxyFunc()(controller)
	if err != nil || proxy == nil {
		return c
	}
	transport := c.http.Transport.(*http.Transport)
	transport.Proxy = func(r *http.Request) (*url.URL, error) {
		if c.isFallback("https://" + r.URL.Host) {
			return nil, nil
		}
		return proxy, nil
	}
	if proxy.Scheme == "https" {
		// Dial an HTTPS proxy with default TLS verification. Otherwise its certificate would be checked
		// against the controller's pinned fingerprint.
		transport.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: transport.TLSHandshakeTimeout}}
			if c.isFallback("https://" + address) {
				dialer.Config = transport.TLSClientConfig.Clone()
				dialer.Config.NextProtos = nil // a stream needs HTTP/1
			}
			return dialer.DialContext(ctx, network, address)
		}
	}
	c.proxyHint = " through the proxy " + proxy.Host + " (NO_PROXY=" + controller.Hostname() + " connects directly)"
	return c
}
