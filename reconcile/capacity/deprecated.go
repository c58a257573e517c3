package capacity

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// Waits calls [PendingReason].
//
// Deprecated: use PendingReason.
func Waits(ctx context.Context, q extension.Queryer, module string) (string, error) {
	return PendingReason(ctx, q, module)
}
