package state

import (
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
)

// port implements [ports.State].
type port struct{}

func (p port) part() extension.Part { return extension.Driver[ports.State]("mesh/state", "1", p) }
