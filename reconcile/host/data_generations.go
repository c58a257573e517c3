package host

import (
	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/schema"
)

// reportDataGenerations tells the controller which copies of their data the declared modules use. The caller holds nodeState.mu.
func (ir *inventoryReader) reportDataGenerations(r *schema.Report) {
	if ir.node.declaration == nil {
		return
	}
	if records := datageneration.Declared(ir.node.declaration.Host.Config); len(records) > 0 {
		setInventory(r, datageneration.InventoryKey, records)
	}
}
