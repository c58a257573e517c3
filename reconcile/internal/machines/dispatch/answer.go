package dispatch

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// HandleResponse records a host's response to a command. It is an [inventory.Topic] handler, so the sender is
// already authenticated as the given node. It ignores responses to other nodes' commands.
func HandleResponse(ctx context.Context, c *extension.Context, node string, d bus.Delivery) error {
	var answer command.Answer
	if err := command.Decode(d.Body, &answer); err != nil {
		return inventory.Refuse(ctx, c.Store, d, err.Error())
	}
	answer.ID, answer.Reason = store.SanitizeText(answer.ID), store.SanitizeText(answer.Reason)
	trusted, err := isCommandResponseTrusted(ctx, c, node, answer, d)
	if err != nil {
		return err
	}
	if !trusted {
		return inventory.Refuse(ctx, c.Store, d, fmt.Sprintf("%s did not sign this answer to command %s", node, answer.ID))
	}
	if answer.State == command.StateFailed {
		separateRestartOutput(&answer)
	}
	return c.Transact(ctx, func(tx pgx.Tx) error {
		switch answer.State {
		case command.StateAccepted:
			_, err := tx.Exec(ctx, `
UPDATE mesh.commands SET state = $3, accepted_at = mesh.mesh_now(), note = '' WHERE node = $1 AND id = $2 AND state IN ($4, $5)`,
				node, answer.ID, command.StateAccepted, command.StatePending, command.StateSent)
			if err != nil {
				return fmt.Errorf("mark command %s as accepted: %w", answer.ID, err)
			}
			return nil
		case command.StateSucceeded, command.StateFailed:
			return finishCommand(ctx, c, tx, node, answer.ID, commandOutcome{answer.State, answer.Reason, answer.Message, answer.Result})
		}
		return inventory.Refuse(ctx, c.Store, d, fmt.Sprintf("invalid command state %q in host response", answer.State))
	})
}

// separateRestartOutput moves the application output that a 0.6 host appends to the messages of a failed restart to
// [command.Restarted.Output].
func separateRestartOutput(answer *command.Answer) {
	answer.Message, _ = schema.CutOutput(answer.Message)
	var result command.RestartOut
	_ = json.Unmarshal(answer.Result, &result) // other results have no such messages
	for i, resource := range result.Resources {
		if message, output := schema.CutOutput(resource.Message); output != "" {
			result.Resources[i].Message = message
			result.Resources[i].Output = output
			answer.Result, _ = json.Marshal(result) // this type always marshals
		}
	}
}
