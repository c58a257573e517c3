package delivery

import (
	"github.com/mesh-control/mesh/internal/network/lostaddress"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// addressFindings reports a first node whose machine has another address than the mesh uses.
func (f nodeStatus) addressFindings() []api.Finding {
	if f.report.Inventory[lostaddress.InventoryKey] == nil {
		return nil
	}
	return []api.Finding{{
		Check: "node.address", Severity: extension.SeverityError, Fix: "on " + f.Name + ", run: mesh-genesis repair --dir DIR",
		Message: "node " + f.Name + " has lost its address " + f.Address + ", so other machines cannot reach its servers",
	}}
}
