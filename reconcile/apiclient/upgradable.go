package apiclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
)

// ErrTooOldToUpgrade refuses the upgrade of a mesh from before release 0.6.
var ErrTooOldToUpgrade = errors.New("the mesh's controller is older than release 0.6, which is the oldest that this release upgrades: " +
	"first run mesh-genesis upgrade --apply of release 0.6 (commit 8e15d09e); see docs/operations/upgrade.md")

// CheckUpgradable returns [ErrTooOldToUpgrade] if the running controller lacks a method that release 0.6 has added. Its version is
// only a commit, and its database may have later migrations after a rollback or a restore.
func CheckUpgradable(ctx context.Context, controller api.Caller) error {
	_, err := api.OperationDeployAll.Do(ctx, controller, api.DeployAllIn{}) // without a commit, it starts nothing
	switch {
	case err == nil, api.HasCode(err, api.CodeInvalidInput):
		return nil
	case api.HasCode(err, api.CodeNotFound):
		return ErrTooOldToUpgrade
	}
	return fmt.Errorf("check the controller's release: %w", err)
}
