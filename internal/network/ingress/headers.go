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
	client  string // IP address of the nearest hop that is not a trusted proxy
	chain   string // client and the trusted proxies after it, without the earlier hops, which the client may have invented
	proxied bool   // the connection's other end is a trusted proxy
	secure  bool   // the client used HTTPS
	masked  bool   // a trusted proxy has named its client by something else than an address, so client is that proxy
}

// address returns the client's address, or the zero address if it is not known.
func (o origin) address() netip.Addr {
	if o.masked {
		return netip.Addr{}
	}
	return parseHop(o.client)
}

func originOf(r *http.Request, proxies []netip.Prefix) origin {
	remote, _, _ := net.SplitHostPort(r.RemoteAddr)
	o := origin{client: remote, chain: remote, secure: r.TLS != nil}
	if o.proxied = len(proxies) > 0 && containsAddress(proxies, parseHop(remote)); !o.proxied {
		return o
	}
	if proto := r.Header.Get("X-Forwarded-Proto"); proto != "" {
		first, _, _ := strings.Cut(strings.ToLower(proto), ",")
		o.secure = first == "https" || first == "wss"
	}
	hops := strings.Split(strings.Join(r.Header["X-Forwarded-For"], ","), ",")
	for _, hop := range slices.Backward(hops[max(0, len(hops)-maxProxies):]) {
		address := parseHop(hop)
		if !address.IsValid() {
			o.masked = hop != ""
			break
		}
		o.client = address.String()
		o.chain = o.client + ", " + o.chain
		if !containsAddress(proxies, address) {
			break
		}
	}
	return o
}

// parseHop parses an entry of X-Forwarded-For, to which some balancers add the port. It returns the zero address on failure.
func parseHop(text string) netip.Addr {
	text = strings.TrimSpace(text)
	address, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		address = withPort.Addr()
	}
	return address.WithZone("").Unmap() // a zone can be any text
}

func containsAddress(networks []netip.Prefix, address netip.Addr) bool {
	return slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(address.Unmap()) })
}

// requestHeaders returns the headers for the backend. They share their values with in.
func requestHeaders(in *http.Request, o origin, trustedHeaders []string) http.Header {
	out := make(http.Header, len(in.Header)+5)
	for name, values := range in.Header {
		// net/http answers Expect when the body is first read.
		if !isHopByHop(name) && !isForwardedHeader(name) && name != "Expect" {
			out[name] = values
		}
	}
	removeListed(out, in.Header["Connection"])
	if hasToken(in.Header["Te"], "trailers") {
		out["Te"] = []string{"trailers"}
	}
	// After an upgrade to h2c, the client could send requests that bypass routing and these headers.
	if hasToken(in.Header["Connection"], "Upgrade") {
		if protocol := in.Header.Get("Upgrade"); protocol != "" && !strings.Contains(strings.ToLower(protocol), "h2c") {
			out["Connection"], out["Upgrade"] = []string{"Upgrade"}, []string{protocol}
		}
	}
	if out["User-Agent"] == nil {
		out["User-Agent"] = []string{""} // or net/http would send its own
	}
	for _, name := range trustedHeaders {
		if values := in.Header[name]; o.proxied && values != nil {
			out[name] = values
		}
	}
	setForwardedHeaders(out, in, o)
	return out
}

// isHopByHop reports whether a header always applies to only one connection; see RFC 9110, section 7.6.1.
func isHopByHop(name string) bool {
	switch name {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer", "Transfer-Encoding", "Upgrade":
		return true
	}
	return false
}

func removeHopByHop(header http.Header) {
	removeListed(header, header["Connection"])
	for name := range header {
		if isHopByHop(name) {
			delete(header, name)
		}
	}
}

// removeListed removes the headers that a Connection header names.
func removeListed(header http.Header, connection []string) {
	for _, list := range connection {
		for name := range strings.SplitSeq(list, ",") {
			header.Del(strings.TrimSpace(name))
		}
	}
}

func isForwardedHeader(name string) bool {
	if strings.Contains(name, "_") { // CGI-style servers do not distinguish underscores from dashes
		name = http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
	}
	return strings.HasPrefix(name, "X-Forwarded-") || name == "X-Real-Ip" || name == "Forwarded"
}

func setForwardedHeaders(out http.Header, in *http.Request, o origin) {
	host, proto, port := cmp.Or(out.Get("X-Forwarded-Host"), in.Host), "http", "80"
	if o.secure {
		proto, port = "https", "443"
	}
	_, hostPort, _ := strings.Cut(host, ":")
	port = cmp.Or(hostPort, port)
	// A balancer that does not set the port passes on the visitor's value, which applications append to the host.
	if o.proxied && isPort(in.Header.Get("X-Forwarded-Port")) {
		port = in.Header.Get("X-Forwarded-Port")
	}
	values := []string{o.chain, host, proto, port, o.client}
	for i, name := range [...]string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port", "X-Real-Ip"} {
		out[name] = values[i : i+1 : i+1]
	}
}
