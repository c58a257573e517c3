package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strconv"

	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile"
)

func readFingerprint(old reconcile.Installation) (string, error) {
	fingerprint, err := pki.FingerprintPEM(old.Files["genesis/keys/ca.pem"])
	if err != nil {
		return "", fmt.Errorf("read the CA in the backup: %w", err)
	}
	return fingerprint, nil
}

// checkOldMeshIsOff also asks the ingress, because a firewall may open the controller's own port only to nodes.
func checkOldMeshIsOff(ctx context.Context, old reconcile.Installation) error {
	if ports.IsLocalAddress(old.Address) { // the check of the ports covers this machine
		return nil
	}
	fingerprint, err := readFingerprint(old)
	if err != nil {
		return err
	}
	var recorded ports.Set
	if err := json.Unmarshal(old.Files[backupfile.PortsFile], &recorded); err != nil {
		return fmt.Errorf("read the ports in the backup: %w", err)
	}
	controller := net.JoinHostPort(old.Address, strconv.Itoa(recorded.Controller))
	return recovery.CheckOldMeshIsOff(ctx, fingerprint, controller, net.JoinHostPort(old.Address, "443"))
}
