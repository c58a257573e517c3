package host

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mig"
)

// UseDevicesIn makes the host discover devices in a directory with a simulated /dev and /proc.
func (h *Host) UseDevicesIn(root string) (err error) {
	h.devices.deviceRoot = root
	h.devices.cards, err = mig.Open(h.layout.statePath("mig.json"), root)
	return err
}

// PartitionGPU handles the command node.mig.
func (h *Host) PartitionGPU(ctx context.Context, order command.Order) (any, error) {
	return h.devices.handlePartitionGPU(ctx, order)
}
