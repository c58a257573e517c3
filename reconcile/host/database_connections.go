package host

import (
	"path"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/connlimits"
	"github.com/mesh-control/mesh/schema"
)

// reportDatabaseConnections passes on the databases that their providers find short of connections. The caller holds nodeState.mu.
func (ir *inventoryReader) reportDatabaseConnections(r *schema.Report) {
	if ir.node.declaration == nil {
		return
	}
	byProvider := map[string][]connlimits.Database{}
	for _, resource := range ir.node.declaration.Resources {
		if resource.Type != schema.TypeDirectory || resource.Path != schema.ReceiptsDirectory(path.Dir(resource.Path)) {
			continue
		}
		var crowded []connlimits.Database
		written, ok := readContainerJSON(ir.layout.Path(path.Join(resource.Path, connlimits.File)), &crowded)
		if ok && time.Since(written) < connlimits.MaxAge {
			byProvider[schema.ModuleOf(resource.ID)] = crowded
		}
	}
	if len(byProvider) > 0 {
		setInventory(r, connlimits.InventoryKey, byProvider)
	}
}
