package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Session is the client's end of a tunnel. It is safe for concurrent use.
//
// A failure of the host, the controller or the network is an [*Error]. Its reason is "Interrupted" if
// the tunnel broke.
type Session struct {
	conn *relayedConn
	http *http.ClientConn
}

// Open waits on conn, an upgraded connection to the controller, until the host has connected. It calls waiting with
// each reason for a delay. If Open fails, it closes conn, and nothing has run on the node.
func Open(ctx context.Context, conn net.Conn, waiting func(note string)) (*Session, error) {
	return open(ctx, &relayedConn{Conn: conn, frames: frameReader{from: conn}}, waiting)
}

// Connect is like [Open] for a connection that leads to [Serve] without a [Relay].
func Connect(ctx context.Context, conn net.Conn) (*Session, error) {
	return open(ctx, &relayedConn{Conn: conn, direct: true}, nil)
}

func open(ctx context.Context, relayed *relayedConn, waiting func(note string)) (*Session, error) {
	relayed.ctx, relayed.fail = context.WithCancelCause(context.Background())
	defer context.AfterFunc(ctx, func() { relayed.Close() })()
	err := relayed.awaitHost(waiting)
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	session := &Session{conn: relayed}
	if err == nil {
		transport := &http.Transport{
			Protocols: plainHTTP2(), HTTP2: http2Config(), DisableCompression: true,
			DialContext: func(context.Context, string, string) (net.Conn, error) { return relayed, nil },
		}
		session.http, err = transport.NewClientConn(ctx, "http", "node:80")
	}
	if err != nil {
		relayed.Close()
		return nil, err
	}
	return session, nil
}

// Done returns a channel that is closed when the tunnel ends.
func (s *Session) Done() <-chan struct{} { return s.conn.ctx.Done() }

// Err returns why the tunnel ended, or nil while it is open.
func (s *Session) Err() error { return context.Cause(s.conn.ctx) }

// Close ends the tunnel. The host kills a program that is still running.
func (s *Session) Close() { _ = s.http.Close() }

// blockedWriteTimeout is how long a cancelled [Session.Exec] waits for a write of output to return.
const blockedWriteTimeout = time.Second

// Exec starts the program that the tunnel was opened for, and returns its exit code. size is the initial size of its
// terminal, if it has one. A nil stdin is empty. A read from stdin may still be in progress when Exec returns, and so
// may a blocked write to stdout or stderr if ctx has ended.
func (s *Session) Exec(ctx context.Context, size Size, stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	var code int
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		code, err = s.call(ctx, pathExec, size.query(), stdin, func(kind frameType, payload []byte) error {
			to := stdout
			if kind == frameStderr {
				to = stderr
			}
			_, err := to.Write(payload)
			return cmp.Or(context.Cause(ctx), err)
		})
	}()
	select {
	case <-done:
		return code, err
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-time.After(blockedWriteTimeout):
	}
	return 0, context.Cause(ctx)
}

// Resize changes the size of the program's terminal.
func (s *Session) Resize(ctx context.Context, size Size) error {
	_, err := s.call(ctx, pathResize, size.query(), nil, func(frameType, []byte) error { return nil })
	return err
}

// Forward connects local to a port of the tunnel's container or service, and closes it when both directions have
// finished. After a failure it resets local, so that the peer cannot take partial data for the whole.
func (s *Session) Forward(ctx context.Context, port uint16, local *net.TCPConn) error {
	defer context.AfterFunc(ctx, func() { reset(local) })()
	_, err := s.call(ctx, pathForward, url.Values{"port": {strconv.Itoa(int(port))}}, local, func(kind frameType, payload []byte) error {
		if kind == frameEOF {
			return local.CloseWrite()
		}
		_, err := local.Write(payload)
		return err
	})
	if err != nil {
		reset(local)
		return err
	}
	return local.Close()
}

// reset closes a connection with a TCP reset.
func reset(conn *net.TCPConn) {
	_ = conn.SetLinger(0)
	conn.Close()
}

// call sends one request, passes each frame of output to receive, and returns the result.
func (s *Session) call(ctx context.Context, path string, query url.Values, input io.Reader, receive func(frameType, []byte) error) (int, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var body io.Reader
	if input != nil {
		// net/http waits for a read of the body to return, and a read from a terminal cannot be interrupted.
		reader, writer := io.Pipe()
		defer reader.Close()
		body = reader
		go func() {
			_, err := io.Copy(writer, input)
			if err != nil && !errors.Is(err, io.ErrClosedPipe) {
				cancel(fmt.Errorf("read input: %w", err))
			}
			writer.CloseWithError(err)
		}()
		context.AfterFunc(ctx, func() { reader.Close() })
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://node"+path+"?"+query.Encode(), body)
	if err != nil {
		return 0, err
	}
	response, err := s.http.RoundTrip(request)
	if err != nil {
		return 0, s.explain(ctx, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return 0, Errorf(reasonRefused, "the node rejected the request %s: %s", path, response.Status)
	}
	for frames := (frameReader{from: response.Body}); ; {
		kind, payload, err := frames.read()
		switch {
		case err != nil:
			return 0, s.explain(ctx, err)
		case kind == frameResult:
			return decodeResult(payload)
		case kind == frameData, kind == frameStderr, kind == frameEOF:
			if err := receive(kind, payload); err != nil {
				return 0, fmt.Errorf("write output: %w", err)
			}
		}
	}
}

// explain returns the most specific cause of a request's failure.
func (s *Session) explain(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case s.Err() != nil:
		return s.Err()
	}
	return brokenError(err)
}

func brokenError(err error) error {
	return Errorf(reasonInterrupted, "the connection to the controller was lost: %v", err)
}

func (s Size) query() url.Values {
	return url.Values{"rows": {strconv.Itoa(int(s.Rows))}, "columns": {strconv.Itoa(int(s.Columns))}}
}

// relayedConn is the client's connection to a [Relay], without the relay's framing.
type relayedConn struct {
	net.Conn
	direct bool // there is no relay, and so no framing
	frames frameReader
	unread []byte
	ctx    context.Context // ends with the tunnel
	fail   context.CancelCauseFunc
}

func (c *relayedConn) awaitHost(waiting func(string)) error {
	if c.direct {
		return nil
	}
	for {
		kind, payload, err := c.next()
		switch {
		case err != nil, kind == frameReady:
			return err
		case kind == frameWaiting:
			waiting(string(payload))
		}
	}
}

// next returns the relay's next frame, or the reason why the tunnel ended.
func (c *relayedConn) next() (frameType, []byte, error) {
	kind, payload, err := c.frames.read()
	if err != nil {
		c.fail(brokenError(err))
	} else if kind == frameResult {
		if _, err = decodeResult(payload); err == nil {
			err = brokenError(io.ErrUnexpectedEOF)
		}
		c.fail(err)
	}
	return kind, payload, context.Cause(c.ctx)
}

func (c *relayedConn) Read(p []byte) (int, error) {
	if c.direct {
		n, err := c.Conn.Read(p)
		if err != nil {
			c.Close()
		}
		return n, err
	}
	for len(c.unread) == 0 {
		kind, payload, err := c.next()
		if err != nil {
			return 0, err
		}
		if kind == frameData {
			c.unread = payload
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Close records a cause for the case that net/http closes the connection, which it does after an unanswered ping.
func (c *relayedConn) Close() error {
	c.fail(Errorf(reasonInterrupted, "the connection to the node was lost"))
	return c.Conn.Close()
}
