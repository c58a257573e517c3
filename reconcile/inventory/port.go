package inventory

import (
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
)

// port implements [ports.Inventory].
type port struct{}

func (p port) part() extension.Part {
	return extension.Driver[ports.Inventory]("mesh/inventory", "1", p)
}
