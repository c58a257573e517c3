package genesis

import (
	"context"
	"io"

	"github.com/mesh-control/mesh/genesis/internal/uninstall"
)

// ErrEngineGone means that containers or images could not be removed because the container engine is
// unreachable.
var ErrEngineGone = uninstall.ErrEngineGone

// Uninstall stops and removes the complete or partial installation in dir. It leaves files that it did not
// create, such as an engine's data or a user's clone. It is idempotent, and can be run again after an
// interruption.
func Uninstall(ctx context.Context, dir string, out io.Writer) error {
	return uninstall.Run(ctx, dir, false, out)
}

// UninstallKeepingData is like [Uninstall], but retains the keys and the data of the mesh and its modules. A
// later installation in the same directory reuses them.
func UninstallKeepingData(ctx context.Context, dir string, out io.Writer) error {
	return uninstall.Run(ctx, dir, true, out)
}
