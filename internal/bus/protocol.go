package bus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

var protocolWord = fmt.Sprintf("protocol=%d", schema.Protocol)

// WithProtocol appends [schema.Protocol] to a client's name, as in "builder protocol=1". Use the result as [Config.Name].
// The name needs no broker permission, and disappears with the connection, so it is never stale after a rollback.
func WithProtocol(name string) string { return name + " " + protocolWord }

// SharesProtocol reports whether the client has announced this program's protocol with [WithProtocol].
func (c Connection) SharesProtocol() bool {
	return slices.Contains(strings.Fields(c.ClientName), protocolWord)
}

// Consumes reports whether c is a client's consuming connection. Each client opens two connections: one to
// consume and one to publish.
func (c Connection) Consumes() bool { return strings.HasSuffix(c.ClientName, " consume") }
