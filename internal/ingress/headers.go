package ingress

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// origin describes where a request came from.
type origin struct {
	remote  string // IP address of the connection's other end
	client  string // IP address of the nearest hop that is not a trusted proxy
	proxied bool   // remote is a trusted proxy
	secure  bool   // the client used HTTPS
}

func originOf(r *http.Request, proxies []netip.Prefix) origin {
	remote, _, _ := net.SplitHostPort(r.RemoteAddr)
	o := origin{remote: remote, client: remote, secure: r.TLS != nil, proxied: containsAddress(proxies, remote)}
	if !o.proxied {
		return o
	}
	if proto := r.Header.Get("X-Forwarded-Proto"); proto != "" {
		first, _, _ := strings.Cut(strings.ToLower(proto), ",")
		o.secure = first == "https" || first == "wss"
	}
	for _, hop := range slices.Backward(strings.Split(strings.Join(r.Header["X-Forwarded-For"], ","), ",")) {
		address, err := netip.ParseAddr(strings.TrimSpace(hop))
		if err != nil || !containsAddress(proxies, o.client) {
			break
		}
		o.client = address.String()
	}
	return o
}

func containsAddress(networks []netip.Prefix, text string) bool {
	address, _ := netip.ParseAddr(text) // no network contains the zero address
	return slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(address.Unmap()) })
}

// rewriteHeaders prepares the headers for the backend. ReverseProxy has already removed the hop-by-hop ones.
func rewriteHeaders(out http.Header, in *http.Request, o origin, trustedHeaders []string) {
	for name := range out {
		// CGI-style servers do not distinguish underscores from dashes.
		if isForwardedHeader(http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))) {
			delete(out, name)
		}
	}
	for _, name := range trustedHeaders {
		if values := in.Header[name]; o.proxied && values != nil {
			out[name] = values
		}
	}
	delete(out, "Expect") // net/http answers it when the body is first read
	// After an upgrade to h2c, the client could send requests that bypass routing and these headers.
	if strings.Contains(strings.ToLower(out.Get("Upgrade")), "h2c") {
		delete(out, "Upgrade")
		delete(out, "Connection")
	}
	setForwardedHeaders(out, in, o)
}

func isForwardedHeader(name string) bool {
	return strings.HasPrefix(name, "X-Forwarded-") || name == "X-Real-Ip"
}

func setForwardedHeaders(out http.Header, in *http.Request, o origin) {
	chain, host, proto, port := o.remote, cmp.Or(out.Get("X-Forwarded-Host"), in.Host), "http", "80"
	if o.secure {
		proto, port = "https", "443"
	}
	_, hostPort, _ := strings.Cut(host, ":")
	port = cmp.Or(hostPort, port)
	if o.proxied {
		chain = strings.Join(append(slices.Clone(in.Header["X-Forwarded-For"]), o.remote), ", ")
		port = cmp.Or(in.Header.Get("X-Forwarded-Port"), port)
	}
	out["X-Forwarded-For"] = []string{chain}
	out["X-Forwarded-Host"] = []string{host}
	out["X-Forwarded-Proto"] = []string{proto}
	out["X-Forwarded-Port"] = []string{port}
	out["X-Real-Ip"] = []string{o.client}
}
