package host

import "context"

// RetryUnsavedContainers does what the periodic scan does for them.
func (h *Host) RetryUnsavedContainers(ctx context.Context) error {
	all, err := h.engine.ListWithUnsaved(ctx, h.ownerLabels())
	if err != nil {
		return err
	}
	h.written.unsaved.retry(ctx, all)
	return nil
}
