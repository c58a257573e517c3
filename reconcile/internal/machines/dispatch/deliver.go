package dispatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// notConnected is the status note of a pending command while the node's host is not consuming its broker
// queue.
const notConnected = "its host is not connected"

// deliverCommands publishes a node's pending commands once its host is connected.
func (d *Dispatch) deliverCommands(ctx context.Context, run *extension.Run, node string) (string, error) {
	orders, err := readPendingCommands(ctx, run.Context, node)
	if err != nil || len(orders) == 0 {
		return extension.Done, err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	queue, err := d.config.Bus.Inspect(ctx, bus.CommandQueue(node))
	if errors.Is(err, bus.ErrNotFound) { // the broker lost its data, so recreate the node's queues
		err = bus.DeclareNode(ctx, d.config.Bus, node)
	}
	if err != nil {
		return "", err
	}
	if queue.Consumers == 0 {
		return extension.SyncAgain, run.Tx(ctx, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, `UPDATE mesh.commands SET note = $2 WHERE node = $1 AND state = $3 AND note <> $2`, node, notConnected, command.StatePending)
			return err
		})
	}
	outdated, err := inventory.IsHostOutdated(ctx, run.Store, node)
	if err != nil {
		return "", err
	}
	for _, order := range orders {
		if kind, _ := run.Registry.CommandKind(order.Kind); outdated && !kind.AnyProtocol {
			if err := failAsOutdated(ctx, run, order); err != nil {
				return "", err
			}
			continue
		}
		err := d.signAndPublishCommand(ctx, run.Context, order)
		if errors.Is(err, errNotPending) {
			continue
		}
		if err != nil {
			return "", err
		}
		err = run.Tx(ctx, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, `UPDATE mesh.commands SET state = $2, note = '', sent_at = mesh.mesh_now() WHERE id = $1 AND state = $3`,
				order.ID, command.StateSent, command.StatePending)
			return err
		})
		if err != nil {
			return "", fmt.Errorf("mark command %s as sent: %w", order.ID, err)
		}
	}
	return extension.Done, nil
}

// failAsOutdated ends a command as if its host had refused it, which every sender handles.
func failAsOutdated(ctx context.Context, run *extension.Run, order command.Order) error {
	refusal := compose.HostOutdatedError(order.Node)
	outcome := commandOutcome{state: command.StateFailed, reason: refusal.Reason, message: refusal.Message + "; run " + refusal.Remedy}
	return run.Tx(ctx, func(tx pgx.Tx) error { return finishCommand(ctx, run.Context, tx, order.Node, order.ID, outcome) })
}

func readPendingCommands(ctx context.Context, c *extension.Context, node string) ([]command.Order, error) {
	rows, err := c.Store.Query(ctx, `
SELECT id, kind, payload, asked_by, not_after FROM mesh.commands
WHERE node = $1 AND state = $2 AND not_after > mesh.mesh_now() ORDER BY asked_at, id`, node, command.StatePending)
	if err != nil {
		return nil, fmt.Errorf("list pending commands for node %s: %w", node, err)
	}
	orders, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (command.Order, error) {
		o := command.Order{Schema: schema.Version, Node: node}
		err := row.Scan(&o.ID, &o.Kind, &o.Payload, &o.By, &o.Expires)
		o.Expires = o.Expires.UTC()
		return o, err
	})
	if err != nil {
		return nil, fmt.Errorf("list pending commands for node %s: %w", node, err)
	}
	return orders, nil
}

var errNotPending = errors.New("the command is no longer pending")

// checkStillPending returns errNotPending if a command has been cancelled, has expired or has reached its host.
//
// It does not lock the row: a cancellation and a database connection would then wait for as long as the broker does.
func checkStillPending(ctx context.Context, c *extension.Context, id string) error {
	pending, err := store.Value[bool](ctx, c.Store, "read the state of command "+id,
		`SELECT EXISTS (SELECT FROM mesh.commands WHERE id = $1 AND state = $2 AND not_after > mesh.mesh_now())`,
		id, command.StatePending)
	if err != nil {
		return err
	}
	if !pending {
		return errNotPending
	}
	return nil
}

// signAndPublishCommand returns errNotPending if the command ended while it waited for earlier ones or for the broker.
func (d *Dispatch) signAndPublishCommand(ctx context.Context, c *extension.Context, order command.Order) error {
	order.Epoch = d.config.Epoch
	if err := order.Sign(d.config.Key); err != nil {
		return err
	}
	body, err := schema.Canonical(order)
	if err != nil {
		return fmt.Errorf("encode command %s: %w", order.ID, err)
	}
	return d.config.Bus.PublishChecked(ctx, bus.Message{
		Exchange: bus.Orders, Key: bus.CommandQueue(order.Node), CorrelationID: order.ID, Type: "command", Body: body,
	}, func() error { return checkStillPending(ctx, c, order.ID) })
}
