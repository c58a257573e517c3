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
	var signs bool
	err := c.Store.QueryRow(ctx, `
SELECT c.kind, n.identity, n.signs FROM mesh.commands c JOIN mesh.nodes n ON n.name = c.node
WHERE c.node = $1 AND c.id = $2`, node, answer.ID).Scan(&name, &identity, &signs)
	if errors.Is(err, pgx.ErrNoRows) {
		return true, nil // a response to an unknown command changes nothing, so it needs no signature check
	}
	if err != nil {
		return false, fmt.Errorf("look up command %s to verify the host's response: %w", answer.ID, err)
	}
	if kind, _ := c.Registry.CommandKind(name); !kind.Attested {
		return true, nil
	}
	signature, signed := d.Headers[command.SignatureHeader].([]byte)
	if !signed && !signs {
		// This host is too old to sign responses, so accept the two unsigned responses that it can
		// legitimately send. One is the result of exec. The other is a failure, because the host supports no
		// other command that needs a signed response.
		return name == command.Exec.Name || answer.State == command.StateFailed, nil
	}
	return command.Attested(identity, node, d.Body, signature), nil
}
