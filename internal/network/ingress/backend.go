package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// backend is a local container. It has its own connection pools, so no connection outlives it.
type backend struct {
	control.Backend
	endpoints map[endpointKey]*endpoint
	historyID string // the container whose history it continues
	// serial and accounts are set by [statistics.track]. The serial is random, so that it differs in the next process.
	serial   uint64
	accounts map[routeKey]*account
	// wasListed is set once a table has had the protection of its routes. One that differs afterwards is newer than the container.
	wasListed atomic.Bool

	mu          sync.Mutex
	requests    int
	drained     context.Context // nil until the backend is retired
	markDrained context.CancelFunc
}

// endpoint holds the connections to a port, for the routes that have the same response timeout.
type endpoint struct {
	pool         *connPool
	http1, http2 func() *http.Transport // created on first use
}

type endpointKey struct{ port, timeout int }

func keyOf(r control.Route) endpointKey { return endpointKey{r.Port, r.ResponseTimeout} }

func newBackend(spec control.Backend, t timeouts) *backend {
	b := &backend{Backend: spec, endpoints: map[endpointKey]*endpoint{}, historyID: cmp.Or(spec.Container, spec.ID)}
	for _, r := range spec.Routes {
		timeout := dialectOf(r).timeout
		b.endpoints[keyOf(r)] = &endpoint{
			pool:  &connPool{address: net.JoinHostPort(b.Address, strconv.Itoa(r.Port)), dial: b.dial, timeout: cmp.Or(timeout, t.response)},
			http1: sync.OnceValue(func() *http.Transport { return newTransport(b.dialHTTP1, dialect{timeout: timeout}, t) }),
			http2: sync.OnceValue(func() *http.Transport { return newTransport(b.dial, dialect{h2c: true, timeout: timeout}, t) }),
		}
	}
	return b
}

// transport returns the transport for a request. A streaming one has a body that is not in memory, or asks for an upgrade.
func (r replica) transport(streaming bool) transport {
	switch {
	case r.h2c:
		return standardTransport{r.http2()}
	case streaming:
		return standardTransport{r.http1()}
	}
	return r.pool
}

func (b *backend) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if !b.Running() {
		return nil, fmt.Errorf("%w: the container of %s has stopped", errNoReplica, b.ID)
	}
	conn, err := (&net.Dialer{Timeout: backendDialTimeout}).DialContext(ctx, network, address)
	// Check again, because the address can change hands while the connection attempt is being repeated.
	if err == nil && !b.Running() {
		conn.Close()
		err = errors.New("the container stopped while connecting")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", errNoReplica, b.ID, err)
	}
	return conn, nil
}

// acquire reports whether the backend accepts a request. If so, the caller must call release.
func (b *backend) acquire() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.drained != nil || b.Address == "" {
		return false
	}
	b.requests++
	return true
}

func (b *backend) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.requests--; b.requests == 0 && b.drained != nil {
		b.markDrained()
	}
}

// retire refuses new requests. b.drained is done when those in progress have finished, or after the timeout.
func (b *backend) retire(timeout time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.drained, b.markDrained = context.WithTimeout(context.Background(), timeout)
	if b.requests == 0 {
		b.markDrained()
	}
}
