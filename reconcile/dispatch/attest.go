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

// isTrustedAnswer reports whether a response may be recorded. Responses to attested commands must be signed
// by the node.
func isTrustedAnswer(ctx context.Context, c *extension.Context, node string, answer command.Answer, d bus.Delivery) (bool, error) {
	var name string
	var identity []byte
	var signs bool
	err := c.Store.QueryRow(ctx, `
SELECT c.kind, n.identity, n.signs FROM mesh.commands c JOIN mesh.nodes n ON n.name = c.node
WHERE c.node = $1 AND c.id = $2`, node, answer.ID).Scan(&name, &identity, &signs)
	if errors.Is(err, pgx.ErrNoRows) {
		return true, nil // unknown command, so recording the response has no effect
	}
	if err != nil {
		return false, fmt.Errorf("read command %s: %w", answer.ID, err)
	}
	if kind, _ := c.Registry.CommandKind(name); !kind.Attested {
		return true, nil
	}
	signature, signed := d.Headers[command.SignatureHeader].([]byte)
	if !signed && !signs {
		// Older hosts do not sign. Exec is the only attested kind they run; they report the others as failed.
		return name == command.Exec.Name || answer.State == command.StateFailed, nil
	}
	return command.Attested(identity, node, d.Body, signature), nil
}
