package cli

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
)

// NoDashboardURL is printed in place of the address of a dashboard that is not exposed.
const NoDashboardURL = "none until you run: mesh route expose dashboard HOST"

// SignInClient replaces an older controller's error for a missing method with advice to upgrade.
type SignInClient struct{ api.Caller }

func (c SignInClient) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	response, err := c.Caller.Post(ctx, path, body)
	if isMissingPath(err, path) {
		return nil, ControllerTooOldError("the dashboard", "")
	}
	return response, err
}
