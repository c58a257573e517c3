// Package egress lets a process reach the backup target from a machine whose outbound traffic is blocked for a rehearsal. The
// exception follows the socket and not the address, because applications may have buckets at the same provider.
package egress

import "sync/atomic"

// The block admits the sockets that have Mark, and those of processes in Group. Restic cannot set a mark.
const (
	Mark  = 0x1a5
	Group = 65530
)

var blocked atomic.Bool

// SetBlocked records that the machine has the block. Only then should callers use [Dial] and [Exempt], which require root.
func SetBlocked() { blocked.Store(true) }

// IsBlocked reports whether [SetBlocked] has been called.
func IsBlocked() bool { return blocked.Load() }
