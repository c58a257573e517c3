package host

import (
	"context"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// RetryUnsavedContainers does what the periodic scan does for them.
func (h *Host) RetryUnsavedContainers(ctx context.Context) error {
	all, err := h.engine.ListWithUnsaved(ctx, h.ownerLabels())
	if err != nil {
		return err
	}
	h.written.unsaved.retry(ctx, all)
	return nil
}

// CopyCarriedFiles does to a running container what a restore point does.
func (h *Host) CopyCarriedFiles(ctx context.Context, c engine.Container) error {
	return h.written.copyCarriedFiles(ctx, c)
}

// FindData returns the paths for which a deploy would stop, and the keys.
func (h *Host) FindData(ctx context.Context, c engine.Container) ([]written.Path, error) {
	return h.written.findData(ctx, c, nil)
}
