package stream

import (
	"errors"
	"net"
	"sync"
	"syscall"
)

// uploadWriter writes to a forwarded connection and records a failure. The kernel reports a reset only once: if a write
// receives it, the next read returns a clean EOF.
type uploadWriter struct {
	conn *net.TCPConn
	mu   sync.Mutex // held during a write
	err  error
}

func (w *uploadWriter) Write(p []byte) (n int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, w.err = w.conn.Write(p)
	return n, w.err
}

// connectionError is called after a read has returned EOF. It returns nil if the server really ended its output.
func (w *uploadWriter) connectionError() error {
	if isConnected(w.conn) { // half-closed; a write may be blocked, so do not wait for it
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if errors.Is(w.err, syscall.EPIPE) { // the reset came after the end of the output
		return nil
	}
	return w.err
}

func isConnected(conn *net.TCPConn) (connected bool) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails only if conn is closed
			_, err := syscall.Getpeername(socket(fd))
			connected = err == nil
		})
	}
	return connected
}
