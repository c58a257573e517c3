package secrets

import (
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
)

// port implements [ports.Secrets].
type port struct{ secrets *Secrets }

func (p port) part() extension.Part { return extension.Driver[ports.Secrets]("mesh/secrets", "1", p) }
