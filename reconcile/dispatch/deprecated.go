package dispatch

import (
	"context"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Answered calls [HandleResponse].
//
// Deprecated: use HandleResponse.
func Answered(ctx context.Context, c *extension.Context, node string, d bus.Delivery) error {
	return HandleResponse(ctx, c, node, d)
}
