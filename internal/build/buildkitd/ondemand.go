package buildkitd

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

// serveOnDemand relays the clients of socketFile to the daemon that run starts. It stops the daemon after d.IdleTimeout
// without a client, and starts it for the next one. The first start needs no client, so that a broken daemon fails [Check].
func (d Daemon) serveOnDemand(ctx context.Context, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	clients := make(chan net.Conn)
	err := d.listen(ctx, socketFile, func(conn net.Conn) {
		select {
		case clients <- conn:
		case <-ctx.Done():
			_ = conn.Close()
		}
	})
	if err != nil {
		return err
	}
	announceStandby := sync.OnceValue(func() error { return d.listen(ctx, standbyFile, func(conn net.Conn) { _ = conn.Close() }) })
	var first net.Conn
	for {
		if err := d.runUntilIdle(ctx, run, first, clients, announceStandby); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case first = <-clients:
		}
	}
}

// listen passes a socket's connections to handle, one at a time, until ctx is done.
func (d Daemon) listen(ctx context.Context, name string, handle func(net.Conn)) error {
	_ = os.Remove(name) // a killed process may have left its socket file
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: name})
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := backoff.Accept(d.Relay.Log, listener.AcceptUnix)
			if err != nil {
				return
			}
			handle(conn)
		}
	}()
	return os.Chmod(name, 0o660) //nolint:gosec // the mode of buildkitd's own socket
}

// runUntilIdle runs the daemon once. first, if it is not nil, is a client that is already waiting.
func (d Daemon) runUntilIdle(ctx context.Context, run func(context.Context) error, first net.Conn, clients <-chan net.Conn, beforeStop func() error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	exited, left, connected := make(chan error, 1), make(chan struct{}), 0
	go func() { exited <- run(ctx) }()
	serve := func(client net.Conn) {
		connected++
		go func() {
			relayToDaemon(ctx, client)
			select {
			case left <- struct{}{}:
			case <-ctx.Done():
			}
		}()
	}
	if first != nil {
		serve(first)
	}
	for {
		var idle <-chan time.Time
		if connected == 0 && d.IdleTimeout > 0 {
			idle = time.After(d.IdleTimeout)
		}
		select {
		case client := <-clients:
			serve(client)
		case <-left:
			connected--
		case <-idle:
			err := beforeStop()
			stop()
			return errors.Join(err, <-exited)
		case err := <-exited:
			return err
		}
	}
}

// relayToDaemon waits for the daemon's socket, and copies in both directions until either side closes.
func relayToDaemon(ctx context.Context, client net.Conn) {
	defer client.Close()
	var daemon net.Conn
	err := backoff.Retry(ctx, backoff.Policy{Delay: 10 * time.Millisecond, MaxDelay: 50 * time.Millisecond, Timeout: time.Minute}, func() (err error) {
		daemon, err = (&net.Dialer{}).DialContext(ctx, "unix", daemonSocketFile)
		return err
	})
	if err != nil {
		return
	}
	defer daemon.Close()
	go func() {
		_, _ = io.Copy(daemon, client)
		_ = daemon.Close()
	}()
	_, _ = io.Copy(client, daemon)
}
