package genesis

import (
	"context"
	"fmt"
	"io"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/uninstall"
)

// ErrEngineGone means that containers or images could not be removed because the container engine is
// unreachable.
var ErrEngineGone = uninstall.ErrEngineGone

// Uninstall stops and removes the complete or partial installation in dir. It leaves files that it did not
// create, such as an engine's data or a user's clone, and does not change external servers. It is idempotent, and can be run again after an
// interruption.
func Uninstall(ctx context.Context, dir string, out io.Writer) error {
	services, _ := layout.Layout{Dir: dir}.ReadExternal() // a damaged file must not prevent the removal
	if err := uninstall.Run(ctx, dir, false, out); err != nil {
		return err
	}
	for _, server := range services.Describe() {
		fmt.Fprintf(out, "the external %s at %s still has the mesh's data\n", server[0], server[1])
	}
	return nil
}

// UninstallKeepingData is like [Uninstall], but retains the keys and the data of the mesh and its modules. A
// later installation in the same directory reuses them.
func UninstallKeepingData(ctx context.Context, dir string, out io.Writer) error {
	return uninstall.Run(ctx, dir, true, out)
}
