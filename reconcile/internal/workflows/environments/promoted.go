package environments

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
)

// pausePromoted deactivates the sources of promoted modules, which have no new commit for as long as the promotion lasts.
func pausePromoted(ctx context.Context, run *extension.Run, sources []source) error {
	if len(sources) == 0 {
		return nil
	}
	promoted, err := builds.Promoted(ctx, run.Store)
	if err != nil {
		return err
	}
	for i, s := range sources {
		if promoted[s.Module] != "" {
			sources[i].Active = false
		}
	}
	return nil
}
