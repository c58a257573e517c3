package host

import (
	"context"
	"net/url"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/lostaddress"
	"github.com/mesh-control/mesh/schema"
)

const addressInterval = 5 * time.Second

// keepsLostAddress reports whether the node runs the mesh's broker. Any other node still reaches the controller from a new address.
func (h *Host) keepsLostAddress() bool {
	if !h.adaptsFirewall() || h.cfg.Broker == nil {
		return false
	}
	broker, err := url.Parse(h.cfg.Broker.URL)
	d := h.currentDeclaration()
	return err == nil && broker.Hostname() == h.cfg.Address && d != nil && d.Modules["controller"] != ""
}

// watchAddress keeps the node's address usable within the machine until ctx is done; see package lostaddress.
func (h *Host) watchAddress(ctx context.Context) {
	for running := true; running; running = backoff.Sleep(ctx, addressInterval) {
		if !h.keepsLostAddress() {
			continue
		}
		lost := lostaddress.IsLost(h.cfg.Address)
		if lost && h.engine.Ping(ctx) != nil {
			continue // it may be the address of the engine's bridge
		}
		err := lostaddress.Keep(h.cfg.Address)
		if wasLost := h.addressLost.Swap(lost); lost && !wasLost {
			h.log.Warn("this machine has lost the node's address; run mesh-genesis repair", "address", h.cfg.Address, "error", err)
		}
	}
}

func (h *Host) reportLostAddress(r *schema.Report) {
	if h.addressLost.Load() {
		setInventory(r, lostaddress.InventoryKey, h.cfg.Address)
	}
}
