package streams

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// maxStreams limits the open streams of a host, whichever controllers they lead to.
const maxStreams = 64

// dialTimeout limits connecting to the controller or to a forwarded port.
const dialTimeout = 5 * time.Second

// Config gives streams access to the host.
type Config struct {
	Node       string
	SealingKey []byte // the node's private key
	Engine     *engine.Engine
	// RunningContainer returns the current container of a resource that this host manages.
	RunningContainer func(ctx context.Context, resource string) (engine.Container, error)
	// ServicePID returns the main process of a service, or 0 if it is not running.
	ServicePID func(resource string) int
	// Past serves the streams that read a backup.
	Past PastReader
	Log  *slog.Logger
}

// Server serves a host's streams.
type Server struct {
	config  Config
	ctx     context.Context
	slots   chan struct{}
	serving sync.WaitGroup
}

// New returns a Server whose streams end when ctx is done.
func New(ctx context.Context, config Config) *Server {
	return &Server{config: config, ctx: ctx, slots: make(chan struct{}, maxStreams)}
}

// Wait blocks until all streams have ended.
func (s *Server) Wait() { s.serving.Wait() }

// Open handles [command.TunnelExec] and [command.TunnelForward]. It returns once it has connected to the controller.
func (s *Server) Open(ctx context.Context, order command.Order) (any, error) {
	grant, err := s.openGrant(order.Payload)
	if err != nil {
		return nil, command.Refuse(command.Malformed, "open the stream's grant: %v", err)
	}
	if grant.Guest {
		return nil, s.openGuest(ctx, order, grant)
	}
	if _, err := s.findOwner(ctx, grant); err != nil {
		return nil, err
	}
	return nil, s.serve(ctx, order, grant, s.newTarget(order.Kind, grant))
}

// OpenProgram is like [Server.Open], but the stream leads to run, whatever the grant names.
func (s *Server) OpenProgram(ctx context.Context, order command.Order, run func(context.Context, stream.Stdio) (int, error)) error {
	grant, err := s.openGrant(order.Payload)
	if err != nil {
		return command.Refuse(command.Malformed, "open the stream's grant: %v", err)
	}
	return s.serve(ctx, order, grant, stream.Target{Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) {
		code, err := run(ctx, stdio)
		return code, streamError(err)
	}})
}

// serve connects to the controller, and serves target in the background.
func (s *Server) serve(ctx context.Context, order command.Order, grant command.TunnelGrant, target stream.Target) error {
	return s.connect(ctx, order, grant, func(conn net.Conn) { stream.Serve(s.ctx, conn, target) })
}

// connect connects to the controller, and calls handle in the background, which must close the connection.
func (s *Server) connect(ctx context.Context, order command.Order, grant command.TunnelGrant, handle func(net.Conn)) error {
	select {
	case s.slots <- struct{}{}:
	default:
		return command.Refuse(command.Failed, "%s already has %d open streams, which is the limit; close one", s.config.Node, maxStreams)
	}
	conn, err := dialController(ctx, grant)
	if err != nil {
		<-s.slots
		return command.Refuse(command.ControllerUnreachable, "%s cannot connect to the controller at %s: %v", s.config.Node, grant.Controller, err)
	}
	s.serving.Go(func() {
		defer func() { <-s.slots }()
		handle(conn)
		s.config.Log.Info("stream closed", "command", order.ID, "resource", grant.Resource, "by", order.By)
	})
	return nil
}

func (s *Server) openGrant(payload []byte) (grant command.TunnelGrant, err error) {
	var in command.TunnelIn
	if err := command.Decode(payload, &in); err != nil {
		return grant, err
	}
	encoded, err := pki.Open(s.config.SealingKey, in.Grant) // the command's signature binds it to this node and purpose
	if err != nil {
		return grant, err
	}
	err = command.Decode(encoded, &grant)
	return grant, err
}

// newTarget selects by the command's kind, not by the grant's fields, because "refuse" applies to kinds.
func (s *Server) newTarget(kind string, grant command.TunnelGrant) stream.Target {
	if kind == command.TunnelExec.Name {
		return stream.Target{Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) {
			code, err := s.exec(ctx, grant, stdio)
			return code, streamError(err)
		}}
	}
	return stream.Target{Ports: grant.Ports, Dial: func(ctx context.Context, port uint16) (*net.TCPConn, error) {
		// Look up the owner for each connection: it may have been replaced, and its address reused.
		owner, err := s.findOwner(ctx, grant)
		if err != nil {
			return nil, streamError(err)
		}
		conn, err := owner.dial(ctx, port)
		return conn, streamError(err)
	}}
}

// streamError converts err so that the client receives the reason of a [*command.Refusal] in its chain.
func streamError(err error) error {
	if err == nil {
		return nil
	}
	return &stream.Error{Reason: command.ReasonOf(err), Message: err.Error()}
}

func (s *Server) findOwner(ctx context.Context, grant command.TunnelGrant) (portOwner, error) {
	if !grant.Service {
		container, err := s.config.RunningContainer(ctx, grant.Resource)
		if err != nil {
			return nil, err
		}
		return containerPorts{container, s.config.Engine.Addresses(ctx, container)}, nil
	}
	pid := s.config.ServicePID(grant.Resource)
	if pid == 0 {
		return nil, command.Refuse(command.NotRunning, "service %s on %s is not running", grant.Resource, s.config.Node)
	}
	return servicePorts{grant.Resource, pid}, nil
}

func (s *Server) exec(ctx context.Context, grant command.TunnelGrant, stdio stream.Stdio) (int, error) {
	container, err := s.config.RunningContainer(ctx, grant.Resource)
	if err != nil {
		return 0, err
	}
	timeout := time.Duration(grant.Seconds) * time.Second
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	code, err := s.config.Engine.RunProcess(ctx, container.ID, engine.Process{
		Command: grant.Command, Stdin: stdio.Stdin, Stdout: stdio.Stdout, Stderr: stdio.Stderr,
		Terminal: grant.Terminal, Size: stdio.Size, Resized: stdio.Resized,
	})
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return 0, command.Refuse(command.TimedOut, "command timed out after %s: %v", timeout, err)
	}
	return code, err
}

// dialController presents the ticket to the controller that the grant names, and to no other server.
func dialController(ctx context.Context, grant command.TunnelGrant) (net.Conn, error) {
	config := pki.ClientConfig(grant.Fingerprint)
	config.ServerName = pki.ControllerName
	transport := &http.Transport{
		TLSClientConfig: config, DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSHandshakeTimeout: 2 * dialTimeout,
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+grant.Controller+stream.AttachPath, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+grant.Ticket)
	conn, response, err := stream.Dial(transport, request)
	if response != nil {
		response.Body.Close()
		return nil, fmt.Errorf("it rejected the ticket: %s", response.Status)
	}
	return conn, err
}
