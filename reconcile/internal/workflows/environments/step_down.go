package environments

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/releasetags"
)

// pushedManifests extends [extension.Declarations], which has been released and so cannot gain a method.
type pushedManifests interface {
	PushedManifests(ctx context.Context, q extension.Queryer, module string) ([]string, error)
}

// pauseStepDowns deactivates the sources of the modules that run a higher release tag than the watched one, as after that tag was
// deleted. Only an operator deploys a lower version.
func pauseStepDowns(ctx context.Context, run *extension.Run, sources []source) error {
	declarations, ok := run.Declarations.(pushedManifests)
	if !ok || len(sources) == 0 {
		return nil
	}
	higher, err := releasetags.CommitsAboveWatchedTag(ctx, run.Store)
	if err != nil {
		return err
	}
	for i, s := range sources {
		if len(higher[s.Module]) == 0 {
			continue
		}
		digests, err := declarations.PushedManifests(ctx, run.Store, s.Module)
		if err != nil {
			return err
		}
		pushed, err := inventory.Documents(ctx, run.Store, digests)
		if err != nil {
			return err
		}
		for _, manifest := range pushed {
			if slices.Contains(higher[s.Module], manifest.Source.Commit) {
				sources[i].Active = false
			}
		}
	}
	return nil
}
