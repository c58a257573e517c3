// Package httpconn carries HTTP over tunnels, and tunnels over HTTP.
package httpconn

import (
	"errors"
	"net"
	"net/http"
)

// Listener returns a listener that yields conn once, and then blocks until done is closed.
func Listener(conn net.Conn, done <-chan struct{}) net.Listener {
	return &singleListener{conn: conn, done: done}
}

type singleListener struct {
	conn     net.Conn
	done     <-chan struct{}
	accepted bool
}

func (l *singleListener) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l.conn, nil
	}
	<-l.done
	return nil, net.ErrClosed
}

func (l *singleListener) Addr() net.Addr { return l.conn.LocalAddr() }
func (l *singleListener) Close() error   { return nil }

// FlushWriter flushes a response after each write.
type FlushWriter struct{ To http.ResponseWriter }

func (f FlushWriter) Write(p []byte) (int, error) {
	n, err := f.To.Write(p)
	return n, errors.Join(err, http.NewResponseController(f.To).Flush())
}
