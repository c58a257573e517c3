package host

import (
	"context"
	"io"

	"github.com/mesh-control/mesh/schema"
)

// Ask calls [CallControlSocket].
//
// Deprecated: use CallControlSocket.
func Ask(ctx context.Context, layout Layout, method, path string, body io.Reader, into any) error {
	return CallControlSocket(ctx, layout, method, path, body, into)
}

// Look calls [Host.Observe].
//
// Deprecated: use Observe.
func (h *Host) Look(ctx context.Context) schema.Report {
	return h.Observe(ctx)
}

// Wanted is the former name of [DesiredResource].
//
// Deprecated: use DesiredResource.
type Wanted = DesiredResource

// ErrSucceeded is the former name of [ErrHandover].
//
// Deprecated: use ErrHandover.
var ErrSucceeded = ErrHandover
