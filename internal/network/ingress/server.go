package ingress

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/network/listen"
)

// Config configures a [Server].
type Config struct {
	// Dir holds the input files and control sockets.
	Dir string
	// HTTP, HTTPS and Metrics are addresses to listen on. Metrics is optional.
	HTTP, HTTPS, Metrics string
	// MetricsToken, if not empty, is required for /metrics.
	MetricsToken string
	// TrustedProxies lists the clients whose X-Forwarded-For, X-Forwarded-Proto and X-Forwarded-Port are accepted.
	TrustedProxies []netip.Prefix
	// TrustedHeaders lists the other X-Forwarded headers that those clients set, in canonical form. A load balancer
	// passes on a visitor's own value of any header that it does not set.
	TrustedHeaders []string
	// ProxyProtocol lists the clients that may start a connection with a PROXY protocol header, of version 1 or 2.
	ProxyProtocol []netip.Prefix
	// AllowHTTP serves routes over plain HTTP instead of redirecting to HTTPS.
	AllowHTTP bool
	// PassController relays TLS connections for [control.ControllerName] to a controller.
	PassController bool
	// Compress compresses text responses for clients that accept it.
	Compress bool
	// AccessLog, if not nil, receives a JSON line per request.
	AccessLog io.Writer
	Log       *slog.Logger

	timeouts timeouts
}

// Server is a running ingress.
type Server struct {
	config    Config
	inputs    *inputs
	metrics   *metrics
	accessLog *accessLog
	guesses   *guessLimiter

	http, https *listener
	listeners   []*listener
	servers     []*http.Server

	started       chan struct{}   // closed when Start returns
	draining      context.Context // done once the listeners are closed
	startDraining context.CancelFunc
	stopped       context.Context // done once draining is over
	stop          context.CancelFunc
	stopControl   func()
	accepting     sync.WaitGroup
	background    sync.WaitGroup

	active   atomic.Int64 // requests in progress, without upgraded connections
	finished atomic.Int64
	waiting  atomic.Int64 // requests without a replica
	passing  passthroughCounts
	encoders atomic.Int64 // responses being compressed

	awaitingHeader waitingRequests
}

// Start starts an ingress. If another one runs in the same directory, they share its listeners until either shuts down.
func Start(ctx context.Context, config Config) (*Server, error) {
	config.timeouts = cmp.Or(config.timeouts, defaultTimeouts)
	s := &Server{config: config, inputs: newInputs(config), guesses: newGuessLimiter(config.timeouts.guess), started: make(chan struct{})}
	defer close(s.started)
	s.metrics = newMetrics(s)
	err := s.openListeners(ctx)
	if err == nil {
		// The socket must exist before the inputs are read, or a change in between would go unnoticed.
		s.stopControl, err = control.Serve(config.Dir, s.handleControl)
	}
	if err != nil {
		s.closeListeners()
		return nil, err
	}
	s.draining, s.startDraining = context.WithCancel(context.Background())
	s.stopped, s.stop = context.WithCancel(context.Background())
	s.inputs.reloadChanged()
	s.background.Go(func() { s.inputs.poll(s.stopped) })
	s.background.Go(func() { newTrafficRecorder(config, s.metrics).run(s.stopped) })
	if config.AccessLog != nil {
		s.accessLog = &accessLog{out: config.AccessLog, dropped: s.metrics.droppedLogs}
		s.background.Go(func() { s.accessLog.run(s.stopped) })
	}
	for _, l := range s.listeners {
		s.serve(l)
	}
	config.Log.Info("ingress is listening", "http", s.http.Addr().String(), "https", s.https.Addr().String())
	return s, nil
}

// Addresses returns the addresses of the HTTP and HTTPS listeners.
func (s *Server) Addresses() (plain, secure string) {
	return s.http.Addr().String(), s.https.Addr().String()
}

func (s *Server) serve(l net.Listener) {
	server := s.newHTTPServer(http.HandlerFunc(s.handleRequest))
	balanced := proxyProtocolListener{Listener: l, balancers: s.config.ProxyProtocol, timeout: s.config.timeouts.header}
	switch l {
	case s.http:
		l, server.ConnContext = balanced, withProxyProtocolConn
	case s.https:
		server.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){"h2": s.serveHTTP2}
		if l = balanced; s.config.PassController {
			l = recordingListener{l}
		}
		l = tls.NewListener(l, s.tlsConfig())
	default:
		server.Handler = listen.ProtectMetrics(s.config.MetricsToken, listen.Health(s.metrics.registry, func() (string, error) { return "ready", nil }))
	}
	s.servers = append(s.servers, server)
	s.accepting.Go(func() { s.config.Log.Debug("stopped accepting connections", "error", server.Serve(l)) })
}

func (s *Server) newHTTPServer(handler http.Handler) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: s.config.timeouts.header,
		IdleTimeout:       clientIdleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		BaseContext:       func(net.Listener) context.Context { return s.stopped },
		// Any client can cause these errors, so they must not fill the log.
		ErrorLog: slog.NewLogLogger(s.config.Log.Handler(), slog.LevelDebug),
	}
}

func (s *Server) handleControl(request control.Request) control.Response {
	<-s.started
	response := control.Response{Accepting: s.draining.Err() == nil, Balances: true}
	var err error
	switch request.Op {
	case control.OpStatus:
	case control.OpCounts:
		response.Loads = s.inputs.statistics.readLoads()
	case control.OpHistory:
		response.History = s.inputs.statistics.readHistory(request.Container)
	case control.OpListeners:
		response.FDs = s.duplicateListeners()
	case control.OpReloadTable:
		err = s.inputs.reloadTable()
	case control.OpReloadBackends:
		err = s.inputs.reloadBackends()
		s.inputs.awaitDrained(request.Drain)
	default:
		err = fmt.Errorf("unknown operation %q; upgrade the ingress", request.Op)
	}
	if err != nil {
		response.Error = err.Error()
	}
	return response
}

// Shutdown stops accepting connections, asks clients to reconnect, and serves them until they have done so.
// [http.Server.Shutdown] would close idle connections at once, and so fail the requests already on their way.
func (s *Server) Shutdown() {
	s.closeListeners()
	s.accepting.Wait()
	s.startDraining()
	s.awaitQuiet()
	for _, server := range s.servers {
		server.Close()
	}
	s.stop()
	s.background.Wait()
	s.stopControl()
}

// awaitQuiet returns when all clients have disconnected or stopped sending requests, or after the drain timeout.
func (s *Server) awaitQuiet() {
	start := time.Now()
	lastBusy, finished := start, s.finished.Load()
	for s.openConnections() > 0 && time.Since(lastBusy) < s.config.timeouts.quiet && time.Since(start) < s.config.timeouts.drain {
		time.Sleep(10 * time.Millisecond)
		if s.active.Load() > 0 || s.finished.Load() != finished {
			lastBusy, finished = time.Now(), s.finished.Load()
		}
	}
}

func (s *Server) requestFinished() {
	s.finished.Add(1)
	s.active.Add(-1)
}
