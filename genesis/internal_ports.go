package genesis

import (
	"context"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/reconcile/api"
)

func (in *installSteps) startClosedFile() string {
	return filepath.Join(in.Layout().Host().State, firewall.StartClosedFile)
}

// closePortsUntilHandOver has the host close each server's port before the server first starts.
func (in *installSteps) closePortsUntilHandOver() error {
	return fsutil.WriteFile(in.startClosedFile(), nil, 0o600)
}

// openPortsForOlderController undoes that for the controller in an earlier release's backup, which could admit no node.
func (in *installSteps) openPortsForOlderController(ctx context.Context, client api.Caller) error {
	if !files.Exists(in.startClosedFile()) {
		return nil
	}
	_, err := api.NetworkAccessShow.Do(ctx, client, api.None{})
	if api.HasCode(err, api.CodeNotFound) {
		return os.RemoveAll(in.startClosedFile())
	}
	return err
}
