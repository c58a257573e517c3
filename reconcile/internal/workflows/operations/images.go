package operations

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// movesKeptImage reports whether releasing a manifest would change an image that the deploy was not asked to update.
// The last build has such an image after an update that was declined, held back or rolled back.
func (d *deploy) movesKeptImage(ctx context.Context, r *runner, manifest string) (bool, error) {
	if d.Request.UpdateImages || manifest == "" {
		return false, nil
	}
	deployed, err := delivery.DeployedManifest(ctx, r.Store, r.Module)
	if err != nil {
		return false, err
	}
	return builds.MovesKeptImage(ctx, r.Store, deployed, manifest)
}

// checkImages refuses a build whose images another release has replaced meanwhile, and mentions newer ones.
func (d *deploy) checkImages(ctx context.Context, r *runner, manifest string) error {
	switch moves, err := d.movesKeptImage(ctx, r, manifest); {
	case err != nil:
		return err
	case moves:
		return &api.Error{
			Code: api.CodeConflict, Message: "another release changed the images of " + r.Module + " during the build; nothing was deployed",
			Remedy: "run the command again",
		}
	}
	modules, err := listModules(ctx, r)
	if err != nil {
		return err
	}
	if module := modules[r.Module]; len(module.NewerImages) > 0 {
		r.note("%s", module.DescribeNewerImages())
	}
	return nil
}
