package installation

import (
	"context"
	"time"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const releaseCheckTimeout = 10 * time.Second

// CheckInstalledRelease asks the controller of an existing mesh whether this release can upgrade it. It changes nothing.
func (in *Installation) CheckInstalledRelease(ctx context.Context) error {
	if !in.Layout().HandedOver() {
		return nil
	}
	installed := *in                        // Load would replace the options
	installed.External = external.Options{} // and read password files, which may be pipes
	if err := installed.Load(); err != nil {
		return err
	}
	client := installed.APIClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, releaseCheckTimeout)
	defer cancel()
	return apiclient.CheckUpgradable(ctx, client)
}
