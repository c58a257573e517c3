package command

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// IngressTable replaces the routes, peers and certificates of a node's ingress. The host confirms it in its next report.
var IngressTable = Kind{Name: "ingress.table", Lane: LaneControl, RetrySafe: true, AnyProtocol: true, Timeout: time.Minute, Payload: IngressTableIn{}}

// IngressTableIn carries a routing table as JSON, sealed because it contains private keys.
type IngressTableIn struct {
	Table schema.Sealed `json:"table"`
}
