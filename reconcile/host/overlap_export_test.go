package host

import (
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
)

// UseMemory makes the host see a node of 2 GiB with the given free memory, on which every container has the given size.
func (h *Host) UseMemory(available, size int64) {
	h.overlaps.measure = func(engine.Container) (usage.Headroom, int64) {
		return usage.Headroom{Total: 2 << 30, Available: available}, size
	}
}
