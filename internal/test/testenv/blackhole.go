package testenv

import (
	"net"
	"syscall"
	"testing"
)

// Blackhole returns a loopback address that neither accepts nor refuses connections, like a
// firewall that drops packets. It is a listener whose accept queue is full.
func Blackhole(t testing.TB) string {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	socket, err := listener.SyscallConn()
	must(t, err)
	must(t, socket.Control(func(fd uintptr) { err = syscall.Listen(int(fd), 0) }))
	must(t, err)
	queued, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	must(t, err)
	t.Cleanup(func() { _ = queued.Close() })
	return listener.Addr().String()
}
