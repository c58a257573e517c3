package ingress

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/httpconn"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// A tunnel is an HTTP/2 stream to a peer, which joins it to a new connection to a local replica. It carries one request.
// The peer answers 200 only when it has that connection, so until then the request can safely go elsewhere.
//
// Ingresses of different versions must agree on these names, and on the query parameters host, prefix, target, upgrade and those of [pass].
const (
	headerH2C       = "Mesh-H2c"
	headerStripPath = "Mesh-Strip-Path"
	headerTimeout   = "Mesh-Response-Timeout"
	statusHeld      = http.StatusLocked
	statusCrashed   = http.StatusBadGateway
)

var errPeerRestarting = errors.New("the ingress is restarting")

// tunnel is the calling end of a tunnel.
type tunnel struct {
	io.ReadCloser
	dialect
	header http.Header // of the peer's response
	out    *io.PipeWriter
	cancel context.CancelFunc
}

// openTunnel connects to a replica on p. Its errors match errNoReplica. The tunnel is closed when ctx is done.
func (ps *peers) openTunnel(ctx context.Context, p *peer, r *route, checked *pass, path string, upgrade bool, timeout time.Duration) (*tunnel, error) {
	query := checked.query()
	query.Set("host", r.Host)
	query.Set("prefix", r.prefix)
	query.Set("target", path)
	query.Set("upgrade", strconv.FormatBool(upgrade))
	return ps.openStream(ctx, p, control.TunnelPath, query, timeout)
}

func (ps *peers) openStream(ctx context.Context, p *peer, path string, query url.Values, timeout time.Duration) (*tunnel, error) {
	streamCtx, cancel := context.WithCancel(ctx)
	body, out := io.Pipe()
	context.AfterFunc(streamCtx, func() { out.CloseWithError(net.ErrClosed) })
	request := &http.Request{
		Method: http.MethodPost, Header: http.Header{}, Body: body, ContentLength: -1,
		URL: &url.URL{Scheme: "https", Host: p.Address, Path: path, RawQuery: query.Encode()},
	}
	// Without GetBody, the transport may retry on a new connection with the pipe that it has already closed.
	request.GetBody = func() (io.ReadCloser, error) { return nil, errPeerRestarting }
	timer := time.AfterFunc(timeout, cancel)
	response, err := ps.transport.RoundTrip(request.WithContext(streamCtx))
	if !timer.Stop() {
		err = os.ErrDeadlineExceeded
	}
	if err != nil {
		cancel()
		if ctx.Err() == nil && !errors.Is(err, errPeerRestarting) {
			p.failedAt.Store(new(time.Now()))
		}
		return nil, fmt.Errorf("%w: node %s: %w", errNoReplica, p.Node, err)
	}
	if response.StatusCode != http.StatusOK {
		cancel()
		response.Body.Close()
		switch response.StatusCode {
		case statusHeld:
			return nil, errHeld
		case statusCrashed:
			return nil, errCrashed
		}
		return nil, errNoReplica
	}
	d := dialect{h2c: response.Header.Get(headerH2C) == "true", stripPath: response.Header.Get(headerStripPath) == "true"}
	if text := response.Header.Get(headerTimeout); text != "" {
		d.timeout, _ = time.ParseDuration(text) // the default applies to an invalid one
	}
	return &tunnel{ReadCloser: response.Body, dialect: d, header: response.Header, out: out, cancel: cancel}, nil
}

// transport returns a transport that sends one request through the tunnel.
func (t *tunnel) transport(timeouts timeouts) *http.Transport {
	unused := make(chan net.Conn, 1)
	unused <- t
	close(unused)
	transport := newTransport(func(context.Context, string, string) (net.Conn, error) {
		if conn, ok := <-unused; ok {
			return conn, nil
		}
		return nil, errors.New("the replica refused the request")
	}, t.dialect, timeouts)
	transport.DisableKeepAlives = true
	return transport
}

// Write leaves it to Read to report a closed tunnel, so that a response to an unfinished upload still arrives.
func (t *tunnel) Write(p []byte) (int, error) {
	_, _ = t.out.Write(p)
	return len(p), nil
}

func (t *tunnel) CloseWrite() error { return t.out.Close() }

func (t *tunnel) Close() error {
	t.cancel()
	return t.ReadCloser.Close()
}

func (*tunnel) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (*tunnel) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (*tunnel) SetDeadline(time.Time) error      { return os.ErrNoDeadline }
func (*tunnel) SetReadDeadline(time.Time) error  { return os.ErrNoDeadline }
func (*tunnel) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }

// handleTunnel joins a peer to a replica. It uses only local replicas, so requests cannot loop.
func (s *Server) handleTunnel(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	current := s.inputs.current.Load()
	route := current.routes.exact(query.Get("host"), query.Get("prefix"))
	if route == nil {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	status := http.StatusServiceUnavailable
	checked := parsePass(query)
	for replica := range route.localReplicas() {
		switch {
		case !replica.needs.isMetBy(checked, current.conditions):
			if replica.wasListed.Load() && current.awaitsSuccessor(route, checked) {
				status = statusHeld
			}
		case replica.Held:
			status = statusHeld
		case s.tunnelTo(replica, w, r, query.Get("target"), query.Get("upgrade") == "true"):
			return
		case replica.Address != "" && status != statusHeld:
			status = statusCrashed
		}
	}
	w.WriteHeader(status)
}

// tunnelTo relays a tunnel until it ends. It returns false, without writing to w, if the replica is unavailable.
func (s *Server) tunnelTo(replica replica, w http.ResponseWriter, r *http.Request, path string, upgrade bool) bool {
	if !replica.acquire() {
		return false
	}
	s.active.Add(1)
	release := sync.OnceFunc(func() {
		replica.release()
		s.requestFinished()
	})
	defer release()
	conn, err := replica.dial(r.Context(), "tcp", replica.address)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(r.Context(), func() { conn.Close() })()
	w.Header().Set(headerH2C, strconv.FormatBool(replica.h2c))
	w.Header().Set(headerStripPath, strconv.FormatBool(replica.stripPath))
	if replica.timeout > 0 {
		w.Header().Set(headerTimeout, replica.timeout.String())
	}
	describeAccount(w.Header(), replica.account, path)
	tcp, out := conn.(*net.TCPConn), httpconn.FlushWriter{To: w}
	_, _ = out.Write(nil) // sends the headers; a failure cancels the request's context
	go func() {
		if relay(tcp, r.Body) == nil {
			_ = tcp.CloseWrite()
		}
	}()
	if !upgrade {
		_ = tcp.SetLinger(0) // with a connection per request, TIME_WAIT would use up the local ports
	}
	response := bufio.NewReader(tcp)
	if upgrade && peekStatus(response) == "HTTP/1.1 101" {
		release()
	}
	if relay(out, response) != nil {
		panic(http.ErrAbortHandler) // resets the stream, so that a truncated response does not look complete
	}
	return true
}

// peekStatus returns the protocol version and status code of an HTTP/1 response.
func peekStatus(response *bufio.Reader) string {
	start, _ := response.Peek(len("HTTP/1.1 200")) // shorter if the replica has sent no response
	return string(start)
}

func relay(to io.Writer, from io.Reader) error {
	buffer := copyBuffers.Get()
	defer copyBuffers.Put(buffer)
	// Hide ReadFrom and WriteTo, which would allocate buffers of their own.
	_, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, buffer)
	return err
}
