package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"
)

var (
	// errNoReplica marks the failures after which a request can safely go to another replica.
	errNoReplica = errors.New("no healthy replica")
	errHeld      = fmt.Errorf("%w: the container is being replaced", errNoReplica)
	errCrashed   = fmt.Errorf("%w: the container on another node accepts no connection", errNoReplica)
	errQueueFull = fmt.Errorf("%w: %d requests are already waiting", errNoReplica, maxWaiting)
)

// roundTrip tries a route's replicas in rounds until one accepts the request, which is sent with the given headers.
func (x *exchange) roundTrip(header http.Header) (*http.Response, error) {
	var waitingSince time.Time // not x.start: a long poll can be minutes old when its replica stops
	for misses := 0; ; {
		response, err := x.tryReplicas(header)
		if !errors.Is(err, errNoReplica) {
			return response, err
		}
		waitingSince = cmp.Or(waitingSince, time.Now())
		waited := time.Since(waitingSince)
		if !errors.Is(err, errHeld) && !x.expectsRepair(err, waited) && !x.outdated() {
			misses++
		}
		if misses == minRounds || waited > x.server.config.timeouts.hold {
			return nil, err
		}
		if err := x.awaitNextRound(x.request.Context()); err != nil {
			return nil, err
		}
	}
}

// expectsRepair reports whether a replica that should have accepted the request may be about to restart.
func (x *exchange) expectsRepair(refusal error, waited time.Duration) bool {
	return waited < x.server.config.timeouts.crash &&
		(errors.Is(refusal, errCrashed) || slices.ContainsFunc(x.route.local, func(r replica) bool { return r.Address != "" }))
}

func (x *exchange) outdated() bool { return x.snapshot != x.server.inputs.current.Load() }

// tryReplicas tries the local replicas, then the peers, until one accepts or the inputs change. If all refuse, it returns
// errHeld, or else errCrashed, or else the first refusal.
func (x *exchange) tryReplicas(header http.Header) (*http.Response, error) {
	var refusal error
	tryNext := func(err error) bool {
		if refusal == nil || errors.Is(err, errHeld) || (errors.Is(err, errCrashed) && !errors.Is(refusal, errHeld)) {
			refusal = err
		}
		return errors.Is(err, errNoReplica) && !x.outdated()
	}
	for replica := range x.route.localReplicas() {
		if response, err := x.tryLocal(header, replica); !tryNext(err) { //nolint:bodyclose // the caller closes it
			return response, err
		}
	}
	for _, peer := range x.snapshot.peers.candidates(x.route.nodes) {
		if response, err := x.tryPeer(header, peer); !tryNext(err) {
			return response, err
		}
	}
	return nil, cmp.Or(refusal, errNoReplica)
}

func (x *exchange) tryLocal(header http.Header, replica replica) (*http.Response, error) {
	if !replica.needs.isMetBy(&x.pass, x.snapshot.conditions) {
		return nil, errNotCleared
	}
	if replica.Held {
		return nil, errHeld
	}
	if !replica.acquire() {
		return nil, errNoReplica
	}
	x.upstream = replica.address
	x.meter = x.newMeter(replica.account, replica.historyID, countedPath(x.request))
	response, err := x.send(header, replica.transport(x.upload.isStreamed() || header["Upgrade"] != nil), replica.address, replica.dialect)
	if err != nil {
		replica.release()
		return nil, err
	}
	x.backend = replica.backend
	return response, nil
}

func (x *exchange) tryPeer(header http.Header, p *peer) (*http.Response, error) {
	upgrade := header.Get("Upgrade") != ""
	path := countedPath(x.request)
	tunnel, err := x.snapshot.peers.openTunnel(x.request.Context(), p, x.route, &x.pass, path, upgrade, x.server.config.timeouts.peer)
	if err != nil {
		return nil, err
	}
	x.upstream = p.Node
	x.server.metrics.forwarded.WithLabelValues(p.Node).Inc()
	x.meter = x.newPeerMeter(p, tunnel.header, path)
	return x.send(header, standardTransport{tunnel.transport(x.server.config.timeouts)}, p.Address, tunnel.dialect)
}

// send makes one attempt. It leaves header unchanged for the next.
func (x *exchange) send(header http.Header, transport transport, address string, d dialect) (*http.Response, error) {
	attempt := *x.request
	attempt.Header, attempt.Trailer, attempt.Close = header, x.request.Trailer.Clone(), false
	attempt.URL = new(*x.request.URL)
	attempt.URL.Scheme, attempt.URL.Host = "http", address
	attempt.Body = x.upload.body()
	if d.stripPath && x.route.prefix != "" {
		stripPrefix(attempt.URL, x.route.prefix)
		attempt.Header = header.Clone()
		attempt.Header.Set("X-Forwarded-Prefix", (&url.URL{Path: x.route.prefix}).EscapedPath())
	}
	response, err := transport.roundTrip(&attempt, x)
	x.meter.countResponse(response, err)
	if err != nil && !errors.Is(err, errNoReplica) && !isTimeout(err) && isSafe(&attempt) && !x.repeated {
		x.repeated = true // only once, in case this request is what crashes the replicas
		err = fmt.Errorf("%w: %w", errNoReplica, err)
	}
	return response, err
}

// isSafe reports whether a request may be repeated even if a replica has received it.
func isSafe(r *http.Request) bool {
	return r.Body == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead)
}

func isTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout()
}

// awaitNextRound waits until the inputs change or it is time to ask the peers again, and then matches the route again.
func (x *exchange) awaitNextRound(ctx context.Context) error {
	defer x.server.waiting.Add(-1)
	if x.server.waiting.Add(1) > maxWaiting && !x.outdated() {
		return errQueueFull
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-x.snapshot.superseded:
	case <-time.After(retryInterval):
	}
	x.snapshot = x.server.inputs.current.Load()
	route := x.snapshot.routes.match(x.route.Host, x.request.URL.Path)
	if route == nil {
		return fmt.Errorf("%w: the route was removed", errNoReplica)
	}
	x.route = route
	return nil
}
