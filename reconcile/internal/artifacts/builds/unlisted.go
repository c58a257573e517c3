package builds

import (
	"sync"
	"time"
)

// listingDelay is the longest that the broker takes to list a new connection, with a margin. It updates the list
// every five seconds.
const listingDelay = 20 * time.Second

// unlistedConsumers tracks how long the build queue has had more consumers than the broker lists connections for.
// Such a consumer is either new, or was connected to a cluster node that is down. RabbitMQ counts the latter
// until that node returns, so waiting for it would stop all builds.
type unlistedConsumers struct {
	mu    sync.Mutex
	count int
	since time.Time
}

// listIsComplete records the present count, and reports whether no unlisted consumer can be a new builder.
func (u *unlistedConsumers) listIsComplete(count int, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if count > u.count {
		u.since = now
	}
	u.count = max(count, 0)
	return u.count == 0 || now.Sub(u.since) >= listingDelay
}
