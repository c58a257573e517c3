package testenv

import (
	"io"
	"net"
	"sync"
	"testing"
)

// Relay is a TCP proxy that can inject network faults.
type Relay struct {
	Address string // host:port that clients connect to

	mu            sync.Mutex
	cut           bool
	dropResponses bool
	open          []net.Conn
}

// StartRelay forwards connections from listenAddress, whose port may be 0, to target until the test ends.
func StartRelay(t testing.TB, listenAddress, target string) *Relay {
	t.Helper()
	listener, err := net.Listen("tcp", listenAddress)
	must(t, err)
	return startRelayOnListener(t, listener, target)
}

func startRelayOnListener(t testing.TB, listener net.Listener, target string) *Relay {
	r := &Relay{Address: listener.Addr().String()}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := new(net.Dialer).DialContext(t.Context(), "tcp", target)
			if err != nil {
				_ = client.Close()
				continue
			}
			if r.trackConnections(client, server) {
				running.Go(func() { _, _ = io.Copy(server, client); _ = server.Close() })
				running.Go(func() { _, _ = io.Copy(responseFilter{client, r}, server); _ = client.Close() })
			}
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		r.Cut()
		running.Wait()
	})
	return r
}

// trackConnections records conns so that [Relay.Cut] can close them. If Cut is already in effect, it closes
// them and returns false.
func (r *Relay) trackConnections(conns ...net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = append(r.open, conns...)
	if r.cut {
		r.closeConnections()
	}
	return !r.cut
}

func (r *Relay) closeConnections() {
	for _, conn := range r.open {
		_ = conn.Close()
	}
	r.open = nil
}

// Cut closes all connections, and closes new ones until [Relay.Restore] is called.
func (r *Relay) Cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut = true
	r.closeConnections()
}

// Restore lets connections through again.
func (r *Relay) Restore() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut = false
}

// DropResponses discards all further data from the server.
func (r *Relay) DropResponses() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropResponses = true
}

// responseFilter is a client connection whose writes are discarded after [Relay.DropResponses].
type responseFilter struct {
	net.Conn
	relay *Relay
}

func (f responseFilter) Write(p []byte) (int, error) {
	f.relay.mu.Lock()
	dropResponses := f.relay.dropResponses
	f.relay.mu.Unlock()
	if dropResponses {
		return len(p), nil
	}
	return f.Conn.Write(p)
}
