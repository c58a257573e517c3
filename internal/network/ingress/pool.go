package ingress

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var (
	errStaleConn         = errors.New("the application closed an idle connection or wrote to it")
	errHeadersTooLarge   = fmt.Errorf("the response's headers exceed %d bytes", maxHeaderBytes)
	errUnrequestedSwitch = errors.New("the application switched protocols without being asked to")

	requestBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}
)

// connPool is an HTTP/1 transport to one port, for requests that are wholly in memory and ask for no upgrade. It writes
// and reads in the caller's goroutine, where [http.Transport] passes each request through two more. The messages are
// still formatted and parsed by net/http.
type connPool struct {
	address string
	dial    dialFunc
	timeout time.Duration // for the response's headers

	mu       sync.Mutex
	idle     []*pooledConn // oldest first
	sweeping bool          // closeExpired is scheduled
}

type pooledConn struct {
	*socket
	limit     io.LimitedReader // bounds the headers
	reader    *bufio.Reader
	idleSince time.Time // zero if the connection is new
}

func (p *connPool) roundTrip(r *http.Request, client attemptObserver) (*http.Response, error) {
	message := requestBuffers.Get().(*bytes.Buffer)
	defer requestBuffers.Put(message)
	message.Reset()
	if err := r.Write(message); err != nil {
		return nil, err
	}
	for ctx := r.Context(); ctx.Err() == nil; {
		c, err := p.get(ctx)
		if err != nil {
			return nil, err
		}
		client.connected()
		client.uploaded()
		keep := context.AfterFunc(ctx, func() { c.Close() })
		var response *http.Response
		err = c.send(message.Bytes(), p.timeout)
		repeat := errors.Is(err, errStaleConn) || (err != nil && !c.idleSince.IsZero() && !isTimeout(err) && isIdempotent(r))
		if err == nil {
			response, err = c.readResponse(r, client)
		}
		if err == nil {
			body := &pooledBody{body: response.Body, pool: p, conn: c, keep: keep, reusable: !response.Close}
			if response.Body == http.NoBody {
				body.finish(true)
			} else {
				response.Body = body
			}
			return response, nil
		}
		keep()
		c.Close()
		if !repeat {
			return nil, err
		}
	}
	return nil, r.Context().Err()
}

// isIdempotent reports whether [http.Transport] would resend a request after a reused connection broke.
func isIdempotent(r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return r.Body == nil
	}
	return r.Body == nil && (r.Header["Idempotency-Key"] != nil || r.Header["X-Idempotency-Key"] != nil)
}

func (p *connPool) get(ctx context.Context) (*pooledConn, error) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		defer p.mu.Unlock()
		c := p.idle[last]
		p.idle = slices.Delete(p.idle, last, last+1)
		return c, nil
	}
	p.mu.Unlock()
	conn, err := p.dial(ctx, "tcp", p.address)
	if err != nil {
		return nil, err
	}
	c := &pooledConn{socket: newSocket(conn.(*net.TCPConn))}
	c.limit.R, c.reader = c.socket, bufio.NewReader(&c.limit)
	return c, nil
}

func (p *connPool) put(c *pooledConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == maxIdleBackend {
		c.Close()
		return
	}
	c.idleSince, p.idle = time.Now(), append(p.idle, c)
	if !p.sweeping {
		p.sweeping = true
		time.AfterFunc(backendIdleTimeout, p.closeExpired)
	}
}

func (p *connPool) closeExpired() {
	p.mu.Lock()
	defer p.mu.Unlock()
	expired := 0
	for ; expired < len(p.idle) && time.Since(p.idle[expired].idleSince) >= backendIdleTimeout; expired++ {
		p.idle[expired].Close()
	}
	p.idle = slices.Delete(p.idle, 0, expired)
	if p.sweeping = len(p.idle) > 0; p.sweeping {
		time.AfterFunc(backendIdleTimeout-time.Since(p.idle[0].idleSince), p.closeExpired)
	}
}

// send writes a request and waits for the first byte of the response. It returns errStaleConn, and writes nothing, if
// a reused connection has input: the rest of one client's response must not become the next client's.
func (c *pooledConn) send(message []byte, timeout time.Duration) error {
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	var written, stale bool
	// Read waits for input after the first call. That saves the system call which would find the response still missing.
	err := c.raw.Read(func(fd uintptr) (done bool) {
		if written {
			return true
		}
		if stale = !c.idleSince.IsZero() && hasInput(fd); stale {
			return true
		}
		_, err := c.Write(message) // if it fails, the reader finds the application's refusal or the error
		written = true
		return err != nil || c.idleSince.IsZero() // a new connection may have had input all along
	})
	if stale {
		return errStaleConn
	}
	if c.limit.N = maxHeaderBytes; err == nil {
		_, err = c.reader.Peek(1)
	}
	return err
}

// readResponse returns the final response, and passes on the informational ones before it.
func (c *pooledConn) readResponse(r *http.Request, client attemptObserver) (*http.Response, error) {
	for {
		response, err := http.ReadResponse(c.reader, r)
		switch {
		case err != nil && c.limit.N == 0:
			return nil, errHeadersTooLarge
		case err != nil:
			return nil, fmt.Errorf("read the response: %w", err)
		case response.StatusCode == http.StatusSwitchingProtocols:
			return nil, errUnrequestedSwitch
		case response.StatusCode < http.StatusContinue:
			return nil, fmt.Errorf("the response has the invalid status %d", response.StatusCode)
		case response.StatusCode >= http.StatusOK:
			c.limit.N = math.MaxInt64
			return response, c.SetDeadline(time.Time{})
		}
		client.inform(response.StatusCode, response.Header)
		c.limit.N = maxHeaderBytes
	}
}

// pooledBody returns its connection to the pool at the end of the body. Close may be called during a Read.
type pooledBody struct {
	body     io.Reader // never closed, since that would read it to its end
	pool     *connPool
	conn     *pooledConn
	keep     func() bool // detaches conn from the request's context, unless that has closed it
	reusable bool
	err      error // of the last read
	finished atomic.Bool
}

func (b *pooledBody) Read(p []byte) (n int, _ error) {
	if b.err == nil {
		if n, b.err = b.body.Read(p); b.err != nil {
			b.finish(errors.Is(b.err, io.EOF))
		}
	}
	return n, b.err
}

func (b *pooledBody) Close() error {
	b.finish(false)
	return nil
}

func (b *pooledBody) finish(complete bool) {
	if b.finished.Swap(true) {
		return
	}
	if b.keep() && complete && b.reusable && b.conn.reader.Buffered() == 0 {
		b.pool.put(b.conn)
	} else {
		b.conn.Close()
	}
}
