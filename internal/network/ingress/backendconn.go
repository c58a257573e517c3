package ingress

import (
	"context"
	"net"
	"sync"
)

// backendConn is an HTTP/1 connection that reports a failed write only when nothing is left to read. An application
// that refuses an upload responds and closes, and [net/http.Transport] would discard that response at the write error.
//
// A write fails only on a dead socket, so the reader soon reaches the end.
type backendConn struct {
	net.Conn // not *net.TCPConn, whose ReadFrom would bypass Write
	readDone chan struct{}
	once     sync.Once
}

func (b *backend) dialHTTP1(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := b.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &backendConn{Conn: conn, readDone: make(chan struct{})}, nil
}

func (c *backendConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		<-c.readDone
	}
	return n, err
}

func (c *backendConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.stopReading()
	}
	return n, err
}

func (c *backendConn) Close() error {
	c.stopReading()
	return c.Conn.Close()
}

// CloseWrite passes on a client's half-close after a protocol upgrade.
func (c *backendConn) CloseWrite() error { return c.Conn.(*net.TCPConn).CloseWrite() }

func (c *backendConn) stopReading() { c.once.Do(func() { close(c.readDone) }) }
