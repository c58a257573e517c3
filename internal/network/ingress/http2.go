package ingress

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/httpconn"
)

// serveHTTP2 serves a connection that negotiated HTTP/2, and returns when it is closed. net/http accepts a wrapped
// connection only as unencrypted HTTP/2, so each gets a server of its own. handler restores the request's TLS field.
func (s *Server) serveHTTP2(_ *http.Server, tlsConn *tls.Conn, handler http.Handler) {
	server := s.newHTTPServer(handler)
	server.Protocols = unencryptedHTTP2()
	server.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: maxStreams}
	if isPeer(tlsConn.ConnectionState()) {
		server.Handler = http.HandlerFunc(s.handlePeer)
		server.HTTP2.SendPingTimeout, server.HTTP2.PingTimeout = peerPingTimeout, peerPingTimeout
		// Tunnels share the connection, so slow backends must not be able to use up its window.
		server.HTTP2.MaxReceiveBufferPerStream, server.HTTP2.MaxReceiveBufferPerConnection = tunnelWindow, maxStreams*tunnelWindow
	}
	conn := &goAwayConn{Conn: &batchingConn{Conn: tlsConn}, closed: make(chan struct{})}
	// Some clients report an error if a connection goes away before they could send its first request.
	earliest := time.Now().Add(s.config.timeouts.quiet / 5)
	defer context.AfterFunc(s.draining, func() { time.AfterFunc(time.Until(earliest), conn.goAway) })()
	_ = server.Serve(httpconn.Listener(conn, conn.closed)) // always net.ErrClosed
}

func unencryptedHTTP2() *http.Protocols {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return &protocols
}

// HTTP/2 framing; see RFC 9113, sections 4.1 and 6.
const (
	frameHeaderSize   = 9
	frameHeaders      = 0x1
	frameGoAway       = 0x7
	frameContinuation = 0x9
	flagEndHeaders    = 0x4
)

// gracefulGoAway asks the client to open no more streams, but refuses none that are already on their way.
var gracefulGoAway = []byte{
	0, 0, 8, frameGoAway, 0, 0, 0, 0, 0,
	0x7f, 0xff, 0xff, 0xff, // last stream: the highest possible
	0, 0, 0, 0, // no error
}

// goAwayConn can insert gracefulGoAway between a server's frames. The GOAWAY of net/http names the last stream that it
// has received and discards later ones, which fails requests that the client cannot repeat.
type goAwayConn struct {
	net.Conn
	closed    chan struct{}
	closeOnce sync.Once

	mu      sync.Mutex
	frames  frameTracker
	pending bool
}

func (c *goAwayConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, err := c.Conn.Write(p)
	c.frames.advance(p[:n])
	c.writePending()
	return n, err
}

func (c *goAwayConn) goAway() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = true
	c.writePending()
}

func (c *goAwayConn) writePending() {
	if c.pending && c.frames.canInsertGoAway() {
		c.pending = false
		_, _ = c.Conn.Write(gracefulGoAway) // the server notices a broken connection itself
	}
}

func (c *goAwayConn) Close() error {
	defer c.closeOnce.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// frameTracker follows the frame boundaries in a server's output.
type frameTracker struct {
	header    [frameHeaderSize]byte
	filled    int  // bytes of the next header seen so far
	remaining int  // bytes left in the current payload
	complete  bool // there has been a frame, and it needs no CONTINUATION
	goneAway  bool
}

func (t *frameTracker) advance(p []byte) {
	for len(p) > t.remaining {
		p, t.remaining = p[t.remaining:], 0
		n := copy(t.header[t.filled:], p)
		p, t.filled = p[n:], t.filled+n
		if t.filled == frameHeaderSize {
			kind, flags := t.header[3], t.header[4]
			t.filled, t.remaining = 0, int(t.header[0])<<16|int(t.header[1])<<8|int(t.header[2])
			t.complete = (kind != frameHeaders && kind != frameContinuation) || flags&flagEndHeaders != 0
			t.goneAway = t.goneAway || kind == frameGoAway
		}
	}
	t.remaining -= len(p)
}

func (t *frameTracker) canInsertGoAway() bool {
	return t.complete && t.filled == 0 && t.remaining == 0 && !t.goneAway
}
