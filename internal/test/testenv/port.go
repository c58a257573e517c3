package testenv

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
)

// The port range for test servers. It ends below Linux's ephemeral range, which starts at 32768, so that an
// outgoing connection cannot take a server's port while the server restarts.
const (
	firstPort = 10_000
	endPort   = 32_000
)

var portsTried atomic.Int64

// FreePort returns an unused TCP port and reserves it until the test binary exits, so a server can be stopped
// and restarted on the same port.
func FreePort(t testing.TB) int {
	t.Helper()
	free, err := reservePorts(1)
	must(t, err)
	return free[0]
}

// FreeAddress returns a loopback address with a port from [FreePort]. Use it for a server that the test stops
// and then expects to refuse connections: another test process could take over an ephemeral port.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", FreePort(t))
}

// reservePorts reserves n ports that have no listener on any address.
func reservePorts(n int) ([]int, error) {
	var free []int
	for range endPort - firstPort {
		if len(free) == n {
			return free, nil
		}
		port := firstPort + (os.Getpid()*7919+int(portsTried.Add(1)))%(endPort-firstPort)
		if reservePort(port) && canListen(port) {
			free = append(free, port)
		}
	}
	return nil, fmt.Errorf("fewer than %d ports are free between %d and %d", n, firstPort, endPort)
}

// reservePort stops other test processes from choosing a port. As a lock, it binds an abstract Unix socket
// whose name contains the port number. Like the port, such a socket is local to the network namespace, and
// the kernel releases it when the process exits.
func reservePort(port int) bool {
	socket, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	if err := syscall.Bind(socket, &syscall.SockaddrUnix{Name: fmt.Sprintf("@mesh-test-port-%d", port)}); err != nil {
		_ = syscall.Close(socket)
		return false
	}
	return true
}

// canListen reports whether a port is free, by briefly listening on it. It holds syscall.ForkLock so that no
// child process starts during the check. A new child would inherit the socket and keep the port busy for a
// moment after canListen returns.
func canListen(port int) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	return err == nil && listener.Close() == nil
}
