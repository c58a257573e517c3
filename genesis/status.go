package genesis

import (
	"context"
	"io"

	"github.com/mesh-control/mesh/genesis/internal/status"
)

// Status prints the progress of the installation in dir, its running services, its paths and the next step.
func Status(ctx context.Context, dir string, out io.Writer) error {
	return status.Print(ctx, dir, Phases(), RestorePhases(), out)
}
