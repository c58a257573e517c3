package recovery

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
)

// oldMeshTimeout is short, because the address of a lost machine usually drops packets.
const oldMeshTimeout = 5 * time.Second

// CheckOldMeshIsOff returns an error if a controller with a certificate of the mesh's CA responds at one of the addresses
// (host:port). It only completes a TLS handshake, because another machine may have the address by now.
func CheckOldMeshIsOff(ctx context.Context, fingerprint string, addresses ...string) error {
	config := pki.ClientConfig(fingerprint)
	config.ServerName = pki.ControllerName // by which an ingress passes the connection on
	dialer := tls.Dialer{Config: config}
	dialCtx, cancel := context.WithTimeout(ctx, oldMeshTimeout)
	defer cancel()
	responds := make([]bool, len(addresses))
	var dials sync.WaitGroup
	for i, address := range addresses {
		dials.Go(func() {
			if conn, err := dialer.DialContext(dialCtx, "tcp", address); err == nil {
				conn.Close()
				responds[i] = true
			}
		})
	}
	dials.Wait()
	for i, address := range addresses {
		if responds[i] {
			return fmt.Errorf("the mesh in the backup still runs at %s, and two copies would both serve its data and run its jobs: "+
				"power that machine off, and repeat the command; or add --rehearse for an isolated copy. Nothing was changed", address)
		}
	}
	return ctx.Err()
}
