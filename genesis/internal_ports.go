package genesis

import (
	"path/filepath"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/network/firewall"
)

// closePortsUntilHandOver has the host close each server's port before the server first starts.
func (in *installSteps) closePortsUntilHandOver() error {
	return fsutil.WriteFile(filepath.Join(in.Layout().Host().State, firewall.StartClosedFile), nil, 0o600)
}
