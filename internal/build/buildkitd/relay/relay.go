// Package relay gives an isolated network namespace filtered access to the outside network.
//
// The namespace has only a loopback interface. This process listens inside it for TCP connections and DNS
// queries, and forwards them over the machine's own network if the [Policy] allows. The machine's routes and
// firewall are not changed, and no traffic can leave the namespace except through the relay.
package relay

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	dialTimeout = 30 * time.Second
	// maxInFlight limits the concurrent connections or DNS queries per listening socket, so that one build
	// step cannot exhaust the relay's resources.
	maxInFlight = 1024
)

// Relay forwards outbound traffic from the network namespaces of buildkitd and its build steps; see
// [Relay.Attach].
type Relay struct {
	Policy     Policy
	ResolvConf string // the machine's resolv.conf, read for each query
	Log        *slog.Logger
}

// Attach configures a new network namespace and relays its traffic until ctx is cancelled. The caller must
// cancel ctx after an error too.
func (r *Relay) Attach(ctx context.Context, namespace *os.File) error {
	return inNamespace(namespace, func() error {
		if err := setDefaultRouteToLoopback(); err != nil {
			return err
		}
		if err := r.serveDNS(ctx); err != nil {
			return err
		}
		for _, server := range r.Policy.loopbackServers() {
			if _, err := r.serveTCP(ctx, server, r.forwardConnection); err != nil {
				return err
			}
		}
		port, err := r.serveTCP(ctx, netip.MustParseAddrPort("127.0.0.1:0"), r.forwardConnection)
		if err != nil {
			return err
		}
		return redirectTCP(port)
	})
}

// serveTCP starts a TCP server in the calling thread's network namespace, and returns its port. Only the
// listener is in that namespace: outgoing connections made by handle use the machine's normal network.
func (r *Relay) serveTCP(ctx context.Context, at netip.AddrPort, handle func(context.Context, *net.TCPConn)) (port uint16, err error) {
	listener, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(at))
	if err != nil {
		return 0, err
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	go func() {
		var handlers errgroup.Group
		handlers.SetLimit(maxInFlight)
		for ctx.Err() == nil {
			client, err := backoff.Accept(r.Log, listener.AcceptTCP)
			if err != nil {
				return
			}
			handlers.Go(func() error {
				defer client.Close()
				defer context.AfterFunc(ctx, func() { _ = client.Close() })()
				handle(ctx, client)
				return nil
			})
		}
	}()
	return listener.Addr().(*net.TCPAddr).AddrPort().Port(), nil
}

// forwardConnection relays a build's TCP connection to its original destination. It resets the connection if
// the policy forbids that destination or it cannot be reached.
func (r *Relay) forwardConnection(ctx context.Context, client *net.TCPConn) {
	var paths []string
	to, err := originalDestination(client)
	if err == nil {
		paths, err = r.Policy.checkDestination(ctx, to)
	}
	if err != nil {
		r.Log.Warn("refused a build's connection; to allow it, add the destination to the builder setting network-allow", "to", to, "reason", err)
		resetConnection(client)
		return
	}
	if len(paths) > 0 {
		forwardDownload(ctx, client, to, paths)
		return
	}
	server, err := (&net.Dialer{Timeout: dialTimeout}).DialTCP(ctx, "tcp", netip.AddrPort{}, to)
	if err != nil {
		r.Log.Warn("a build's connection failed", "error", err)
		resetConnection(client)
		return
	}
	splice(ctx, client, server)
}

// splice copies data in both directions until both are finished, then closes the server connection. It
// propagates TCP half-closes and resets, so that a truncated download does not look complete.
func splice(ctx context.Context, client, server *net.TCPConn) {
	defer server.Close()
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	pipe := func(to, from *net.TCPConn) {
		if _, err := io.Copy(to, from); err != nil {
			resetConnection(to)
			return
		}
		_ = to.CloseWrite()
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		pipe(server, client)
	}()
	pipe(client, server)
	<-sent
}

func resetConnection(conn *net.TCPConn) {
	_ = conn.SetLinger(0)
	_ = conn.Close()
}
