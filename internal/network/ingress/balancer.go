package ingress

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/pires/go-proxyproto"
)

// healthPath is served for every Host, because balancers differ in the one that they send. It is not /healthz, which
// belongs to the applications.
const healthPath = "/.well-known/mesh-health"

// answerHealthCheck reports whether this node should get requests. Checks are neither logged nor counted, and so do
// not prolong a drain.
func (s *Server) answerHealthCheck(w http.ResponseWriter, r *http.Request) {
	draining := s.draining.Err() != nil
	if draining && r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
	w.Header().Set("Cache-Control", "no-store")
	switch {
	case draining && s.inputs.files.Ready(r.Context(), 0) != nil: // during an upgrade, the successor serves the node
		http.Error(w, "The ingress is stopping.", http.StatusServiceUnavailable)
	case !s.inputs.current.Load().hasTable:
		http.Error(w, "The ingress has not received its routes yet.", http.StatusServiceUnavailable)
	default:
		_, _ = io.WriteString(w, "ok\n")
	}
}

// proxyProtocolListener reads a PROXY protocol header from the balancers' connections. The header is optional, because
// other nodes often share the balancers' network, and so that the setting can be enabled before the balancer's.
type proxyProtocolListener struct {
	net.Listener
	balancers []netip.Prefix
	timeout   time.Duration
}

// Accept does not wait for the header. The connection's own goroutine reads it, at its first call of RemoteAddr.
func (l proxyProtocolListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil || !containsAddress(l.balancers, conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr()) {
		return conn, err
	}
	return proxyProtocolConn{proxyproto.NewConn(conn, proxyproto.WithPolicy(proxyproto.USE), proxyproto.SetReadHeaderTimeout(l.timeout))}, nil
}

type proxyProtocolConn struct{ *proxyproto.Conn }

// CloseWrite passes on an application's half-close after a protocol upgrade.
func (c proxyProtocolConn) CloseWrite() error { return c.Raw().(*countedConn).CloseWrite() }

type proxyProtocolKey struct{}

func withProxyProtocolConn(ctx context.Context, conn net.Conn) context.Context {
	if c, ok := conn.(proxyProtocolConn); ok {
		return context.WithValue(ctx, proxyProtocolKey{}, c)
	}
	return ctx
}

// hasProxyHeader reports whether a plain HTTP request's connection started with a PROXY protocol header.
func hasProxyHeader(r *http.Request) bool {
	c, ok := r.Context().Value(proxyProtocolKey{}).(proxyProtocolConn)
	return ok && c.ProxyHeader() != nil
}
