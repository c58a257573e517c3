package stream

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"
)

// Protocol is the value of the Upgrade header that opens a tunnel.
const Protocol = "mesh-tunnel/1"

// AttachPath is the controller's route for the host's end of a tunnel. The bearer token is the ticket.
const AttachPath = "/tunnels/attach"

// Dial sends request with an upgrade to [Protocol], using the settings of transport. If the server refuses the upgrade,
// Dial returns its response instead of a connection, and the caller must close the body. The connection outlives the
// request's context.
func Dial(transport *http.Transport, request *http.Request) (net.Conn, *http.Response, error) {
	// Only HTTP/1.1 can be upgraded.
	transport = transport.Clone()
	transport.Protocols, transport.TLSNextProto = &http.Protocols{}, map[string]func(string, *tls.Conn) http.RoundTripper{}
	transport.Protocols.SetHTTP1(true)
	if transport.TLSClientConfig != nil {
		transport.TLSClientConfig.NextProtos = nil
	}
	transport.DisableKeepAlives = true

	var conn net.Conn
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { conn = got.Conn }}
	request = request.Clone(httptrace.WithClientTrace(request.Context(), trace))
	request.Header.Set("Connection", "Upgrade")
	request.Header.Set("Upgrade", Protocol)
	response, err := transport.RoundTrip(request)
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		return nil, response, err
	}
	return upgradedConn{conn, response.Body}, nil, nil
}

// Requested reports whether r asks for a tunnel.
func Requested(r *http.Request) bool {
	return r.Method == http.MethodPost && r.Header.Get("Upgrade") == Protocol
}

// Accept completes the upgrade of a request whose body has been read.
func Accept(w http.ResponseWriter) (net.Conn, error) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, fmt.Errorf("upgrade the connection to a tunnel: %w", err)
	}
	_, err = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+Protocol+"\r\n\r\n")
	if err = errors.Join(err, conn.SetDeadline(time.Time{})); err != nil {
		conn.Close()
		return nil, fmt.Errorf("upgrade the connection to a tunnel: %w", err)
	}
	return upgradedConn{conn, io.MultiReader(io.LimitReader(buffered, int64(buffered.Reader.Buffered())), conn)}, nil
}

// upgradedConn is a connection whose first bytes may already be in net/http's buffer.
type upgradedConn struct {
	net.Conn
	reader io.Reader
}

func (c upgradedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
