package routing

import (
	"net"
	"net/http"
	"net/netip"
	"sync"
)

// passthroughListener yields the connections that ingresses have passed on without decrypting them.
type passthroughListener struct {
	conns   chan net.Conn
	closed  chan struct{}
	closing sync.Once
}

// Listener returns the connections that reach the controller through an ingress. The caller serves TLS on it, as on its own port.
func (g *Gateway) Listener() net.Listener { return &g.passthrough }

func (l *passthroughListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *passthroughListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

func (*passthroughListener) Addr() net.Addr { return &net.TCPAddr{} }

// serve turns a tunnel into a connection. The caller has authenticated the ingress, which names the client.
func (l *passthroughListener) serve(w http.ResponseWriter, r *http.Request, ready bool) {
	client, err := netip.ParseAddrPort(r.URL.Query().Get("client"))
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	if ready {
		outer, inner := net.Pipe()
		select {
		case l.conns <- passedConn{inner, net.TCPAddrFromAddrPort(client)}:
			relayTunnel(w, r, outer)
			return
		case <-l.closed:
		case <-r.Context().Done():
		}
	}
	w.WriteHeader(http.StatusServiceUnavailable) // the ingress tries another controller
}

type passedConn struct {
	net.Conn
	client net.Addr
}

func (c passedConn) RemoteAddr() net.Addr { return c.client }
