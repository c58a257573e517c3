package dispatch

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// isCommandResponseTrusted reports whether a host's response to a command may be recorded. Some kinds of
// command, marked Attested, require the response to be signed by the node.
func isCommandResponseTrusted(ctx context.Context, c *extension.Context, node string, answer command.Answer, d bus.Delivery) (bool, error) {
	var name string
	var identity []byte
	err := c.Store.QueryRow(ctx, `
SELECT c.kind, n.identity FROM mesh.commands c JOIN mesh.nodes n ON n.name = c.node
WHERE c.node = $1 AND c.id = $2`, node, answer.ID).Scan(&name, &identity)
	if errors.Is(err, pgx.ErrNoRows) {
		return true, nil // a response to an unknown command changes nothing, so it needs no signature check
	}
	if err != nil {
		return false, fmt.Errorf("look up command %s to verify the host's response: %w", answer.ID, err)
	}
	if kind, _ := c.Registry.CommandKind(name); !kind.Attested {
		return true, nil
	}
	signature, _ := d.Headers[command.SignatureHeader].([]byte)
	return command.Attested(identity, node, d.Body, signature), nil
}
