package genesis

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/servers"
)

// renewInterval is the time between certificate checks. Renewal becomes due months before expiry.
const renewInterval = 6 * time.Hour

// Renew renews the foundation's certificates that are due, and reports each on out. It reuses the keys, so
// pinned fingerprints stay valid, and it interrupts no connection. The controller renews its own certificate.
func Renew(ctx context.Context, dir string, now time.Time, out io.Writer) error {
	return servers.Renew(ctx, dir, now, out)
}

// KeepRenewing calls [Renew] periodically until ctx is done.
func KeepRenewing(ctx context.Context, dir string, out io.Writer) {
	for ctx.Err() == nil {
		if err := Renew(ctx, dir, time.Now(), out); err != nil && ctx.Err() == nil {
			fmt.Fprintln(out, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(renewInterval):
		}
	}
}
