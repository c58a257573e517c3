//go:build !linux

package failover

import (
	"net"
	"time"
)

// limitUnacknowledged does nothing. Only the CLI runs on these systems, and it also sends HTTP/2 pings.
func limitUnacknowledged(*net.TCPConn, time.Duration) {}
