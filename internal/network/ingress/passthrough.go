package ingress

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

var errPassedThrough = errors.New("the connection was for a controller")

// recordingListener lets crypto/tls parse a ClientHello that may yet have to be sent to a controller.
type recordingListener struct{ net.Listener }

func (l recordingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &recordingConn{Conn: conn}, nil
}

// recordingConn copies its input until stopRecording. Package crypto/tls limits the size of a ClientHello.
type recordingConn struct {
	net.Conn
	recorded []byte
	stopped  bool
}

func (c *recordingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.stopped {
		c.recorded = append(c.recorded, p[:n]...)
	}
	return n, err
}

func (c *recordingConn) stopRecording() (recorded []byte) {
	recorded, c.recorded, c.stopped = c.recorded, nil, true
	return recorded
}

// passthroughCounts counts the connections that are being relayed to a controller.
type passthroughCounts struct {
	mu       sync.Mutex
	total    int
	byClient map[netip.Prefix]int
}

// add changes a client's count, and reports whether it is within the limits. An IPv6 client has a whole /64.
func (c *passthroughCounts) add(address netip.Addr, delta int) bool {
	client, _ := address.Prefix(min(address.BitLen(), 64)) // the length is valid
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byClient == nil {
		c.byClient = map[netip.Prefix]int{}
	}
	c.total += delta
	if c.byClient[client] += delta; c.byClient[client] == 0 {
		delete(c.byClient, client)
	}
	return c.total <= maxPassedThrough && c.byClient[client] <= maxPassedPerClient
}

// passToController relays a connection, of which hello has been read, and closes it. If no controller is ready, the client
// sees the same as from one that is restarting.
func (s *Server) passToController(client net.Conn, hello []byte) {
	defer client.Close()
	source := parseHop(client.RemoteAddr().String())
	defer s.passing.add(source, -1)
	if !s.passing.add(source, 1) {
		return
	}
	ctx, cancel := context.WithCancel(s.stopped)
	defer cancel()
	peers := s.inputs.current.Load().peers
	query := url.Values{"client": {client.RemoteAddr().String()}}
	for _, controller := range peers.controllers() {
		tunnel, err := peers.openStream(ctx, controller, control.PassthroughPath, query, s.config.timeouts.peer)
		if err != nil {
			continue
		}
		_ = client.SetDeadline(time.Time{}) // the controller applies its own timeouts
		go func() {
			_ = relay(tunnel, io.MultiReader(bytes.NewReader(hello), client))
			_ = tunnel.CloseWrite()
		}()
		_ = relay(client, tunnel) // TLS detects a truncation
		tunnel.Close()
		return
	}
}

// controllers returns the peers that are controllers, in the order to try.
func (ps *peers) controllers() []*peer {
	var names []string
	for name := range ps.byNode {
		if control.IsController(name) {
			names = append(names, name)
		}
	}
	if names == nil {
		return nil
	}
	return ps.candidates(names)
}
