package ingress

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socket is a TCP connection whose reads and writes do not notify Go's scheduler, which is safe because they never block.
// A write to a container runs the receiver's network stack too, and so lasts long enough for the scheduler to take it
// for a blocked call and hand the processor to another thread.
type socket struct {
	*net.TCPConn
	raw           syscall.RawConn
	reads, writes transfer
}

// transfer holds the arguments and results of a read or write, so that neither allocates.
type transfer struct {
	mu      sync.Mutex
	attempt func(fd uintptr) (done bool)
	data    []byte
	n       int
	errno   syscall.Errno
}

func newSocket(conn *net.TCPConn) *socket {
	s := &socket{TCPConn: conn}
	s.raw, _ = conn.SyscallConn() // fails only for a nil connection
	s.reads.attempt, s.writes.attempt = s.reads.receive, s.writes.send
	return s
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.reads.run(s, "read", s.raw.Read, p)
	if n == 0 && err == nil && len(p) > 0 {
		return 0, io.EOF
	}
	return n, err
}

func (s *socket) Write(p []byte) (int, error) { return s.writes.run(s, "write", s.raw.Write, p) }

// run returns errors in the form of package net, which net/http examines.
func (t *transfer) run(s *socket, op string, poll func(func(uintptr) bool) error, p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data, t.n = p, 0
	err := poll(t.attempt)
	t.data = nil
	if opErr, ok := errors.AsType[*net.OpError](err); ok {
		opErr.Op = op
	} else if err == nil && t.errno != 0 {
		err = &net.OpError{Op: op, Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: os.NewSyscallError(op, t.errno)}
	}
	return t.n, err
}

func (t *transfer) receive(fd uintptr) (done bool) {
	t.n, t.errno = socketCall(unix.SYS_RECVFROM, fd, t.data, 0)
	return t.errno != unix.EAGAIN
}

func (t *transfer) send(fd uintptr) (done bool) {
	for t.errno = 0; t.errno == 0 && t.n < len(t.data); {
		var n int
		n, t.errno = socketCall(unix.SYS_SENDTO, fd, t.data[t.n:], unix.MSG_NOSIGNAL)
		t.n += n
	}
	return t.errno != unix.EAGAIN
}

// hasInput reports whether reading a socket would return data, its end or an error.
func hasInput(fd uintptr) bool {
	var b [1]byte
	_, errno := socketCall(unix.SYS_RECVFROM, fd, b[:], unix.MSG_PEEK)
	return errno != unix.EAGAIN
}

// socketCall calls recvfrom or sendto. p must not be empty.
func socketCall(trap, fd uintptr, p []byte, flags uintptr) (int, syscall.Errno) {
	for {
		//nolint:gosec // the call uses only p's bytes, and is over before p can move
		n, _, errno := syscall.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), flags|unix.MSG_DONTWAIT, 0, 0)
		if errno == 0 {
			return int(n), 0
		}
		if errno != unix.EINTR {
			return 0, errno
		}
	}
}
