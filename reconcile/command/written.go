package command

import (
	"time"

	"github.com/mesh-control/mesh/internal/protocol/written"
)

// ScanWritten lists the data that a module's containers have written outside their mounts. A deploy waits for it.
var ScanWritten = Kind{
	Name: "volume.scan", Lane: LaneStream, Attested: true, RetrySafe: true, AnyProtocol: true, Timeout: 2 * time.Minute, Payload: written.ScanIn{},
}
