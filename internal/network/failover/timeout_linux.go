package failover

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// limitUnacknowledged closes conn when sent data stays unacknowledged for the timeout. Otherwise the kernel retransmits
// for about 15 minutes, and sends no keepalive probes meanwhile. A kernel without the option keeps that behaviour.
func limitUnacknowledged(conn *net.TCPConn, timeout time.Duration) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
		})
	}
}
