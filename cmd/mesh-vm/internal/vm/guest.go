//go:build linux

package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	bannerTimeout = 10 * time.Second
	// refusalTimeout is how long a running guest may take to refuse a connection.
	refusalTimeout = 500 * time.Millisecond
	// consoleLinger is how long the console's output is relayed after its input has ended.
	consoleLinger = 2 * time.Second
)

// check succeeds if the guest's SSH server responds and the ports are open.
func (m machine) check(ctx context.Context, ports []string) error {
	// A guest without a network refuses nothing, so only the second round is conclusive. The first saves connections to sshd,
	// which blocks a client that often fails to log in.
	err := checkPorts(ctx, ports)
	if err == nil {
		err = m.checkSSH(ctx)
	}
	if err == nil {
		err = checkPorts(ctx, ports)
	}
	return err
}

// checkPorts fails if QEMU closes a connection, which it does when the guest refuses it.
func checkPorts(ctx context.Context, ports []string) error {
	for _, port := range ports {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", "127.0.0.1:"+port)
		if err != nil {
			return fmt.Errorf("QEMU is not running yet: %w", err)
		}
		_ = conn.SetDeadline(time.Now().Add(refusalTimeout))
		_, err = conn.Read(make([]byte, 1))
		if conn.Close(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("nothing listens on the guest's port %s", port)
		}
	}
	return nil
}

// checkSSH reads the start of the SSH banner. QEMU accepts the connection even if the guest does not.
func (m machine) checkSSH(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", m.sshAddress)
	if err != nil {
		return fmt.Errorf("QEMU is not running yet: %w", err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(bannerTimeout))
	banner := make([]byte, len("SSH-"))
	if _, err := io.ReadFull(conn, banner); err != nil || string(banner) != "SSH-" {
		return errors.New("no SSH server responds on the guest's port 22")
	}
	return nil
}

// attachConsole connects input and standard output to the serial port, until either side ends.
func (m machine) attachConsole(ctx context.Context, input io.Reader) error {
	lock, err := os.Create(m.runPath("console.lock"))
	if err != nil {
		return err
	}
	defer lock.Close()
	if syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil { // QEMU would leave a second client waiting
		return errors.New("the console is in use; end the other mesh console")
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: m.runPath(consoleSocket)})
	if err != nil {
		return fmt.Errorf("QEMU is not running yet: %w", err)
	}
	defer conn.Close()
	ended := make(chan error, 2)
	relay := func(to io.Writer, from io.Reader, linger time.Duration) {
		_, err := io.Copy(to, from)
		backoff.Sleep(ctx, linger)
		ended <- err
	}
	go relay(m.stdout, conn, 0)
	go relay(conn, input, consoleLinger)
	select {
	case err = <-ended:
	case <-ctx.Done():
	}
	return err
}
