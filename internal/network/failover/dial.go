package failover

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"
)

// DeadAfter is how long a peer's machine may be silent before [Dial]'s connections fail. The peer's kernel acknowledges
// packets and keepalive probes, so a slow server is not mistaken for a dead one.
const DeadAfter = 10 * time.Second

// KeepAlive detects a dead peer within [DeadAfter], but only while all sent data has been acknowledged.
var KeepAlive = net.KeepAliveConfig{Enable: true, Idle: 4 * time.Second, Interval: 2 * time.Second, Count: 3}

// Dial opens a connection that fails within [DeadAfter] if the peer's machine disappears. On Linux it also fails if the
// peer stops reading for that long while the buffers are full. Loopback connections are exempt from that.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: DeadAfter, KeepAliveConfig: KeepAlive}
	conn, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if tcp, ok := conn.(*net.TCPConn); ok && !tcp.RemoteAddr().(*net.TCPAddr).IP.IsLoopback() {
		limitUnacknowledged(tcp, DeadAfter)
	}
	return conn, nil
}

// DialTLS is like [Dial], and completes a TLS handshake.
func DialTLS(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, DeadAfter)
	defer cancel()
	raw, err := Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// Route makes transport connect to a request's own address or to one of the further ones, which are separated by spaces.
// All of them must serve the same content. tlsConfig returns the configuration for a host name or IP address.
func Route(transport *http.Transport, cursor *Cursor, further string, tlsConfig func(host string) *tls.Config) {
	transport.Proxy = nil
	transport.DialContext = func(ctx context.Context, network, first string) (net.Conn, error) {
		return Connect(ctx, cursor, Addresses(first, further), func(ctx context.Context, address string) (net.Conn, error) {
			return Dial(ctx, network, address)
		})
	}
	transport.DialTLSContext = func(ctx context.Context, _, first string) (net.Conn, error) {
		return Connect(ctx, cursor, Addresses(first, further), func(ctx context.Context, address string) (net.Conn, error) {
			return DialTLS(ctx, address, tlsConfig(Host(address)))
		})
	}
}

// Host returns the host of a host:port.
func Host(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}
