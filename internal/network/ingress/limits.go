package ingress

import (
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// docs/reference/ingress.md documents the limits and timeouts that make a request fail.
const (
	maxConnections  = 20_000 // per listener
	maxHeaderBytes  = 64 << 10
	maxStreams      = 250 // per HTTP/2 connection
	maxWaiting      = 4096
	maxBufferedBody = 8 << 10
	maxIdleBackend  = 512 // connections per backend port
	maxUnlisted     = 4   // peers to try besides those that the table lists for a route
	maxProxies      = 16  // entries of X-Forwarded-For that are read
	maxEncoders     = 32  // responses being compressed at once, with about 1 MiB each
	minCompressed   = 1 << 10
	maxBatch        = 12 << 10 // bytes of HTTP/2 frames that may wait for more
	tunnelWindow    = 256 << 10

	maxGuesses  = 10             // wrong passwords that a client can send at once
	loginMemory = 24 * time.Hour // how long a login that has passed is exempt from that limit

	maxUnused       = 256            // histories of containers without routes, and profiles of routes without containers
	routeLifetime   = 24 * time.Hour // of such a profile
	maxCountedPath  = 256            // bytes of a path that tell it from others
	maxFailingPages = 32             // per container
	listedPages     = 10             // in each list of a [control.History]
	maxReported     = 8192           // observations that wait for one peer
	maxReportBytes  = 16 << 20
	reportDelay     = 100 * time.Millisecond // during which reports gather
	reportTimeout   = 5 * time.Second

	maxPassedThrough   = 1024 // connections to controllers
	maxPassedPerClient = 64

	clientIdleTimeout  = 3 * time.Minute
	backendDialTimeout = 5 * time.Second
	// A POST fails if the backend closes an idle connection just as it is reused, so the ingress must close first.
	// Some application servers wait only two seconds.
	backendIdleTimeout = time.Second
	peerPingTimeout    = 5 * time.Second
	peerPenalty        = 10 * time.Second // how long an unreachable peer is tried last
	retryInterval      = 100 * time.Millisecond
	flushDelay         = 50 * time.Millisecond // how long part of a response may stay buffered
	urgentFlushDelay   = time.Millisecond      // for a stream's headers
	lastBatchTimeout   = time.Second
	minRounds          = 3 // attempts on every replica before a 503
)

// timeouts holds the durations that tests shorten.
type timeouts struct {
	header   time.Duration // for the TLS handshake, and for the request's headers
	stall    time.Duration // without progress in an upload or a download
	response time.Duration // from the end of a request to the response's headers, unless the route sets another
	signIn   time.Duration // for a sign-in module's whole response
	guess    time.Duration // until a client may send another wrong password
	hold     time.Duration // for a held backend to return
	crash    time.Duration // for the host to notice that a backend has crashed, and hold it
	peer     time.Duration // for a peer to open a tunnel
	stream   time.Duration // for a body of unknown length to end or fill a buffer, before it counts as a stream
	drain    time.Duration
	quiet    time.Duration // without a request, before a stopping ingress closes idle connections
	slow     time.Duration // the shortest wait for a response's headers that can count as slow
	second   time.Duration // the length of an entry of [control.History.Seconds]
	history  time.Duration // for which a container's history outlasts its routes
}

var defaultTimeouts = timeouts{
	header:   10 * time.Second,
	stall:    time.Minute,
	response: 5 * time.Minute,
	signIn:   10 * time.Second,
	guess:    6 * time.Second,
	hold:     time.Minute,
	crash:    3 * time.Second,
	peer:     2 * time.Second,
	stream:   10 * time.Millisecond,
	drain:    control.DrainTimeout,
	quiet:    5 * time.Second,
	slow:     2 * time.Second,
	second:   time.Second,
	history:  time.Hour,
}
