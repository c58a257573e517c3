package host

import (
	"time"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// reportClusterStatus passes on the status of the node's member of postgres-cluster. The caller holds nodeState.mu.
func (ir *inventoryReader) reportClusterStatus(r *schema.Report) {
	if ir.node.declaration == nil || !dbcluster.IsMember(*ir.node.declaration) {
		return
	}
	var status clusterstatus.Status
	if written, ok := readContainerJSON(ir.layout.Path(clusterstatus.File), &status); ok && time.Since(written) < clusterstatus.MaxAge {
		setInventory(r, clusterstatus.InventoryKey, status)
	}
}
