package genesis

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/servers"
)

// renewInterval is the time between certificate checks. Checks can be infrequent, because renewal is due
// months before expiry.
const renewInterval = 6 * time.Hour

// Renew renews the foundation's certificates that are close to expiry, and writes a line to w for each
// renewed server certificate. It reuses the keys, so pinned fingerprints stay valid, and it interrupts no
// connection. The controller renews its own certificate.
func Renew(ctx context.Context, dir string, now time.Time, w io.Writer) error {
	return servers.Renew(ctx, dir, now, w)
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
