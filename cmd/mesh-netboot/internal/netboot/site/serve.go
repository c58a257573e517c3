package site

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

// Ports that PXE defines.
const (
	dhcpPort   = 67
	clientPort = 68
	tftpPort   = 69
	proxyPort  = 4011
)

// statusInterval limits how often a change of the status causes a report.
const statusInterval = time.Second

// Serve runs the site until ctx is done.
func (s *Site) Serve(ctx context.Context) error {
	if _, err := s.address(); err != nil {
		return err
	}
	for _, name := range []string{kernelFile, ramdiskFile, biosLoader, uefiLoader} {
		if _, err := os.Stat(filepath.Join(s.BootDir, name)); err != nil {
			return fmt.Errorf("a boot file is missing: %w", err)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	group, ctx := errgroup.WithContext(ctx)
	err := s.startServers(ctx, group)
	for err == nil && backoff.Sleep(ctx, statusInterval) {
		if err := s.writeStatus(); err != nil {
			s.Log.Error("failed to write the status", "error", err)
		}
	}
	cancel()
	return errors.Join(err, group.Wait())
}

// startServers opens the control socket last, so that the health check passes only if all ports are open.
func (s *Site) startServers(ctx context.Context, group *errgroup.Group) error {
	bound := net.ListenConfig{Control: s.bindToInterface}
	for port, serve := range map[int]func(context.Context, net.PacketConn) error{dhcpPort: s.serveDHCP, proxyPort: s.serveDHCP, tftpPort: s.serveTFTP} {
		conn, err := bound.ListenPacket(ctx, "udp4", ":"+strconv.Itoa(port))
		if err != nil {
			return fmt.Errorf("interface %s: %w; a site cannot share its interface with a DHCP or TFTP server on the same node", s.Interface, err)
		}
		group.Go(func() error { return serve(ctx, conn) })
	}
	plain, err := bound.Listen(ctx, "tcp4", ":"+strconv.Itoa(s.HTTPPort))
	if err != nil {
		return err
	}
	group.Go(func() error { return s.serveHTTP(ctx, plain, s.bootHandler()) })
	secure, err := bound.Listen(ctx, "tcp4", ":"+strconv.Itoa(s.TLSPort))
	if err != nil {
		return err
	}
	secure = tls.NewListener(secure, &tls.Config{Certificates: []tls.Certificate{s.certificate}, MinVersion: tls.VersionTLS13})
	group.Go(func() error { return s.serveHTTP(ctx, secure, s.ramdiskHandler()) })
	_ = os.Remove(s.path(netboot.SocketFile)) // left by a crash
	control, err := net.Listen("unix", s.path(netboot.SocketFile))
	if err != nil {
		return err
	}
	group.Go(func() error { return s.serveHTTP(ctx, control, s.controlHandler()) })
	s.Log.Info("listening", "interface", s.Interface)
	return nil
}

func (s *Site) bindToInterface(_, _ string, conn syscall.RawConn) error {
	var bindErr error
	err := conn.Control(func(fd uintptr) { bindErr = unix.BindToDevice(int(fd), s.Interface) })
	return errors.Join(err, bindErr)
}

func (s *Site) serveHTTP(ctx context.Context, listener net.Listener, handler http.Handler) error {
	server := &http.Server{
		Handler: handler, ReadHeaderTimeout: 30 * time.Second, IdleTimeout: time.Minute, ErrorLog: slog.NewLogLogger(s.Log.Handler(), slog.LevelWarn),
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Check returns an error unless a site is serving in dir.
func Check(ctx context.Context, dir string) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(dir, netboot.SocketFile))
	if err != nil {
		return err
	}
	return conn.Close()
}
