package ingress

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// listener counts its open connections, and closes new ones above the limit.
type listener struct {
	*net.TCPListener
	log  *slog.Logger
	open atomic.Int64
}

// Accept fails only if the listener is closed. [http.Server.Serve] would return after an error such as ENOBUFS, and leave
// a running ingress that accepts nothing.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := backoff.Accept(l.log, l.AcceptTCP)
		if err != nil {
			return nil, err
		}
		if l.open.Load() < maxConnections {
			l.open.Add(1)
			return &countedConn{socket: newSocket(conn), listener: l}, nil
		}
		conn.Close()
	}
}

func (l *listener) port() int { return l.Addr().(*net.TCPAddr).Port }

type countedConn struct {
	*socket
	listener *listener
	closed   atomic.Bool
}

func (c *countedConn) Close() error {
	if !c.closed.Swap(true) {
		defer c.listener.open.Add(-1)
	}
	return c.TCPConn.Close()
}

func (s *Server) openConnections() int64 { return s.http.open.Load() + s.https.open.Load() }

// openListeners opens the configured addresses, reusing the sockets of a running ingress where they match.
func (s *Server) openListeners(ctx context.Context) error {
	inherited := s.inheritListeners(ctx)
	defer func() {
		for _, unused := range inherited {
			unused.Close()
		}
	}()
	addresses := []string{s.config.HTTP, s.config.HTTPS}
	if s.config.Metrics != "" {
		addresses = append(addresses, s.config.Metrics)
	}
	for _, address := range addresses {
		var socket net.Listener
		var err error
		if i := slices.IndexFunc(inherited, func(l net.Listener) bool { return listensOn(l, address) }); i >= 0 {
			socket = inherited[i]
			inherited = slices.Delete(inherited, i, i+1)
		} else if socket, err = s.bind(ctx, address); err != nil {
			return err
		}
		s.listeners = append(s.listeners, &listener{TCPListener: socket.(*net.TCPListener), log: s.config.Log})
	}
	s.http, s.https = s.listeners[0], s.listeners[1]
	return nil
}

func listensOn(l net.Listener, address string) bool {
	have := l.Addr().(*net.TCPAddr)
	want, err := net.ResolveTCPAddr("tcp", address)
	if err != nil || want.Port != have.Port {
		return false
	}
	return want.IP.Equal(have.IP) || (have.IP.IsUnspecified() && (want.IP == nil || want.IP.IsUnspecified()))
}

func (s *Server) bind(ctx context.Context, address string) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		// Connections inherit this option. The kernel then drops a client that stops reading, without a deadline per write.
		return raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(s.config.timeouts.stall.Milliseconds()))
		})
	}}
	config.SetMultipathTCP(false) // which lacks that option
	socket, err := config.Listen(ctx, "tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EACCES) {
		return nil, fmt.Errorf("%w; choose another port with the ingress's setting http-port, https-port or metrics-address", err)
	}
	return socket, err
}

// inheritListeners returns copies of the sockets of running ingress processes. If that fails, binding may still succeed.
func (s *Server) inheritListeners(ctx context.Context) []net.Listener {
	responses, err := control.Client{Dir: s.config.Dir}.Broadcast(ctx, control.Request{Op: control.OpListeners})
	var inherited []net.Listener
	for _, response := range responses {
		for _, fd := range response.FDs {
			file := os.NewFile(uintptr(fd), "inherited listener")
			socket, fileErr := net.FileListener(file)
			if fileErr == nil {
				inherited = append(inherited, socket)
			}
			err = errors.Join(err, fileErr, file.Close())
		}
	}
	if err != nil {
		s.config.Log.Warn("failed to inherit the listeners of the running ingress", "error", err)
	}
	return inherited
}

// duplicateListeners returns new descriptors for the listeners that are still open. It avoids File and Fd, which can
// put the shared socket into blocking mode.
func (s *Server) duplicateListeners() (fds []int) {
	for _, l := range s.listeners {
		raw, err := l.SyscallConn()
		if err != nil {
			continue
		}
		_ = raw.Control(func(fd uintptr) {
			if duplicate, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0); err == nil {
				fds = append(fds, duplicate)
			}
		})
	}
	return fds
}

func (s *Server) closeListeners() {
	for _, l := range s.listeners {
		l.Close()
	}
}
