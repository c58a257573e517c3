package builds

import (
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
)

// port implements [ports.Builds].
type port struct{ builds *Builds }

func (p port) part() extension.Part { return extension.Driver[ports.Builds]("mesh/builds", "1", p) }
