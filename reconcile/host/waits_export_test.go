package host

import (
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
)

// UseWaits replaces the host's waits. The caller may change them later, but not while the host runs or converges.
func (h *Host) UseWaits(waits *timing.Waits) {
	h.waits = waits
	h.prober.waits = waits
	h.runners = runner.NewSet(waits, func() { trySignal(h.reportDue) })
	h.wire()
}
