// Package nodescan defines the command with which a push checks all its modules on a node for data outside volumes. One command for
// each replica would cost the controller more than the rest of the push.
package nodescan

import (
	"time"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/command"
)

// Kind is [command.ScanWritten] for several modules.
var Kind = command.Kind{
	Name: "volume.scan-modules", Lane: command.LaneStream, Attested: true, RetrySafe: true, AnyProtocol: true, Timeout: Timeout + time.Minute, Payload: In{},
}

// Timeout is how long a host scans. The command has more time, so that the host can still return the other modules' results.
const Timeout = 2 * time.Minute

// In lists the modules to scan.
type In struct {
	Modules []written.ScanIn `json:"modules"`
}

// Out has a result for each module, by its name.
type Out map[string]Result

// Result is the outcome for one module, which does not affect the others.
type Result struct {
	Paths    []written.Path `json:"paths,omitempty"`
	Failure  string         `json:"failure,omitempty"`
	TimedOut bool           `json:"timedOut,omitzero"`
}
