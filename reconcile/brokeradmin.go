package reconcile

import (
	"net"
	"net/url"

	"github.com/mesh-control/mesh/internal/bus"
)

// withLoopback adds loopback to the addresses of a pinned management API on the controller's own node. An operator can
// then move that port to loopback without replacing the credential.
func withLoopback(admin bus.Admin, nodeAddress string) bus.Admin {
	u, err := url.Parse(admin.URL)
	if err == nil && u.Scheme == "https" && u.Port() != "" && len(admin.Fingerprints) > 0 && u.Hostname() == nodeAddress && admin.Addresses == "" {
		admin.Addresses = net.JoinHostPort("127.0.0.1", u.Port())
	}
	return admin
}
