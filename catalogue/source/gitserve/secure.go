package gitserve

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"
)

// AcceptTLS makes server accept both TLS and plain HTTP from the returned listener. The two share a port, because the
// port is part of the URL that identifies a repository, and of the Go proxy's URL.
func AcceptTLS(server *http.Server, listener net.Listener, certificate tls.Certificate) net.Listener {
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, conn)
	}
	return dualListener{listener, &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}}
}

// RequirePassword passes on only requests that came over TLS (see [AcceptTLS]) with an accepted password. The Go proxy
// stays open, because build steps download from it and must not hold a password.
func RequirePassword(accepts func(password string) bool, next http.Handler) http.Handler {
	const remedy = "; run git as: mesh repo git clone URL"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		conn, _ := r.Context().Value(connKey{}).(*dualConn)
		switch {
		case isGoProxyDownload(r):
			next.ServeHTTP(w, r)
		case conn == nil || !conn.secure: // not 401, to which git would respond by sending a password in plain text
			http.Error(w, "this server requires TLS"+remedy, http.StatusForbidden)
		case !accepts(password):
			w.Header().Set("WWW-Authenticate", `Basic realm="mesh"`)
			http.Error(w, "the token is missing, wrong or expired"+remedy, http.StatusUnauthorized)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// isGoProxyDownload reports whether [Handler] responds to r with a file of the Go proxy, and not with a repository.
func isGoProxyDownload(r *http.Request) bool {
	name := r.URL.Path
	return r.Method == http.MethodGet && strings.HasPrefix(name, "/"+GoProxy+"/") && path.Clean(name) == name && !strings.HasSuffix(name, "/info/refs")
}

type connKey struct{}

type dualListener struct {
	net.Listener
	config *tls.Config
}

func (l dualListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &dualConn{Conn: conn, config: l.config}, nil
}

// dualConn detects TLS at the first read, so that a silent client cannot block Accept.
type dualConn struct {
	net.Conn
	config *tls.Config

	detect sync.Once
	stream net.Conn
	secure bool
}

const tlsHandshakeRecord = 0x16

func (c *dualConn) detectTLS() {
	buffered := bufio.NewReader(c.Conn)
	c.stream = peekedConn{c.Conn, buffered}
	if first, err := buffered.Peek(1); err == nil && first[0] == tlsHandshakeRecord {
		c.stream, c.secure = tls.Server(c.stream, c.config), true
	}
}

func (c *dualConn) Read(p []byte) (int, error) {
	c.detect.Do(c.detectTLS)
	return c.stream.Read(p)
}

func (c *dualConn) Write(p []byte) (int, error) {
	c.detect.Do(c.detectTLS)
	return c.stream.Write(p)
}

type peekedConn struct {
	net.Conn
	reader io.Reader
}

func (c peekedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
