package host

import (
	"context"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/lostaddress"
	"github.com/mesh-control/mesh/schema"
)

const addressInterval = 5 * time.Second

// addressWatch notices that the machine has lost the node's address.
type addressWatch struct {
	*environment
	node *nodeState

	addressLost atomic.Bool
}

// keepsLostAddress reports whether the node runs the mesh's broker. Any other node still reaches the controller from a new address.
func (w *addressWatch) keepsLostAddress() bool {
	if !w.adaptsFirewall() || w.cfg.Broker == nil {
		return false
	}
	broker, err := url.Parse(w.cfg.Broker.URL)
	d := w.node.currentDeclaration()
	return err == nil && broker.Hostname() == w.cfg.Address && d != nil && d.Modules["controller"] != ""
}

// watchAddress keeps the node's address usable within the machine until ctx is done; see package lostaddress.
func (w *addressWatch) watchAddress(ctx context.Context) {
	for running := true; running; running = backoff.Sleep(ctx, addressInterval) {
		if !w.keepsLostAddress() {
			continue
		}
		lost := lostaddress.IsLost(w.cfg.Address)
		if lost && w.engine.Ping(ctx) != nil {
			continue // it may be the address of the engine's bridge
		}
		err := lostaddress.Keep(w.cfg.Address)
		if wasLost := w.addressLost.Swap(lost); lost && !wasLost {
			w.log.Warn("this machine has lost the node's address; run mesh-genesis repair", "address", w.cfg.Address, "error", err)
		}
	}
}

func (w *addressWatch) reportLostAddress(r *schema.Report) {
	if w.addressLost.Load() {
		setInventory(r, lostaddress.InventoryKey, w.cfg.Address)
	}
}
