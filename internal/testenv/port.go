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

// reservePort reserves a port against other test processes, by binding an abstract Unix socket named after
// it. Such a socket is scoped to the network namespace, like the port, and the kernel releases it when the
// process exits.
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

// canListen reports whether a port is free, by briefly listening on it. It blocks forks meanwhile: a child
// would inherit the listener until its exec, and the caller's own Listen would fail.
func canListen(port int) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	return err == nil && listener.Close() == nil
}
