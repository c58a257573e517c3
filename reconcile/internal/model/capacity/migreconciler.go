package capacity

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// migKind names the reconciler that changes MIG layouts. Its keys are node names, which a timer follows with its time.
	migKind = "capacity.mig"
	// migPollInterval is how often a change that is not finished is checked.
	migPollInterval = 15 * time.Second
)

// commandQueue is a command queue that also returns outcomes.
type commandQueue interface {
	extension.Commands
	Status(ctx context.Context, q extension.Queryer, id, requester string) (api.Command, error)
}

// reconcileLayouts advances each change on a node by one step.
func reconcileLayouts(ctx context.Context, run *extension.Run, key string) (string, error) {
	node, _, _ := strings.Cut(key, " ")
	queue, ok := run.Commands.(commandQueue)
	if !ok {
		return "", errors.New("change MIG layouts: this controller cannot send commands")
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		cards, err := lockCards(ctx, tx, node)
		if err != nil {
			return err
		}
		for _, c := range cards {
			switch c.State {
			case api.MIGWaiting:
				err = c.sendIfFree(ctx, run.Context, tx, node)
			case api.MIGApplying:
				err = c.checkCommand(ctx, queue, tx, node)
			default:
				continue
			}
			if err == nil {
				err = c.saveChange(ctx, run.Context, tx, node)
			}
			if err != nil {
				return fmt.Errorf("change the MIG layout of card %s on node %s: %w", c.GPU, node, err)
			}
		}
		return nil
	})
}

func (c *card) sendIfFree(ctx context.Context, ext *extension.Context, tx pgx.Tx, node string) error {
	if c.Message = describeHolders(c.Holders); c.Message != "" {
		return nil
	}
	var silent bool
	if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.node_health WHERE node = $1 AND silent)`, node).Scan(&silent); err != nil || silent {
		c.Message = "the node is unreachable"
		return err
	}
	id, err := ext.Commands.Enqueue(ctx, tx, extension.Command{
		Node: node, Kind: command.PartitionGPU.Name, Payload: command.PartitionGPUIn{GPU: c.GPU, Layout: c.Wanted},
		Key: migKind + ":" + node + ":" + rand.Text(), By: c.by, NotAfter: ext.Clock.Now().Add(2 * time.Minute),
	})
	if err != nil {
		return err
	}
	c.State, c.command = api.MIGApplying, id
	return nil
}

// checkCommand reads the outcome of the last command. If that is unknown, the card stays blocked and the command is sent
// again, which is safe because the host keeps slices that already match.
func (c *card) checkCommand(ctx context.Context, queue commandQueue, tx pgx.Tx, node string) error {
	sent, err := queue.Status(ctx, tx, c.command, c.by)
	var result command.PartitionGPUOut
	switch {
	case err != nil || (sent.ID != "" && !sent.Ended):
		c.Message = sent.Note
	case sent.State == command.StateFailed:
		c.State, c.Message = api.MIGFailed, sent.Message
	case sent.State == command.StateCancelled:
		c.State, c.Message = api.MIGFailed, "the command was cancelled"
	case sent.State != command.StateSucceeded || json.Unmarshal(sent.Result, &result) != nil: // results expire after ten minutes
		c.State, c.Message = api.MIGWaiting, "the node has not confirmed the change"
	case len(result.Users) > 0:
		c.State, c.Message = api.MIGWaiting, "the node still runs "+strings.Join(result.Users, ", ")+
			", which has the card or is not yet updated; check mesh plan "+node+", and push it"
	case c.reports(c.Wanted):
		c.State = ""
	default:
		c.Message = "the node has not reported the new layout yet"
	}
	return err
}

func (c *card) saveChange(ctx context.Context, ext *extension.Context, tx pgx.Tx, node string) error {
	if c.State == "" {
		return c.endChange(ctx, ext, tx, node)
	}
	_, err := tx.Exec(ctx, `UPDATE mesh.mig_changes SET state = $3, message = $4, command = $5 WHERE node = $1 AND gpu = $2`,
		node, c.GPU, c.State, c.Message, c.command)
	switch {
	case err != nil:
		return err
	case c.State == api.MIGFailed:
		return retryBookings(ctx, ext, tx, node)
	}
	// The running key would be due again at once. Rounding merges the timers of a node.
	next := ext.Clock.Now().Round(migPollInterval).Add(migPollInterval)
	return ext.Work.Enqueue(ctx, tx, migKind, node+" "+next.UTC().Format(time.RFC3339), next)
}

// endChange deletes the card's change, which unblocks it.
func (c *card) endChange(ctx context.Context, ext *extension.Context, tx pgx.Tx, node string) error {
	c.Wanted, c.State, c.Message = "", "", ""
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.mig_changes WHERE node = $1 AND gpu = $2`, node, c.GPU); err != nil {
		return fmt.Errorf("unblock card %s of node %s: %w", c.GPU, node, err)
	}
	return retryBookings(ctx, ext, tx, node)
}

// retryBookings lets modules and reservations that wait for a device try the node again.
func retryBookings(ctx context.Context, ext *extension.Context, tx pgx.Tx, node string) error {
	return errors.Join(recomposeNodesWithDeviceClaims(ctx, ext, tx, node), scheduleReconcile(ctx, ext, tx, time.Time{}))
}

// confirmLayouts has a node's changes checked after it has reported other devices.
func confirmLayouts(ctx context.Context, ext *extension.Context, tx pgx.Tx, node string) error {
	nodes, err := queryStrings(ctx, tx, `SELECT node FROM mesh.mig_changes WHERE node = $1 AND state = 'applying' LIMIT 1`, node)
	if err != nil || len(nodes) == 0 {
		return err
	}
	return ext.Work.Enqueue(ctx, tx, migKind, node, time.Time{})
}

// abandonLayoutChanges stops the changes in a restored backup, because they may have been withdrawn or replaced since.
func abandonLayoutChanges(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	_, err := tx.Exec(ctx,
		`UPDATE mesh.mig_changes SET state = 'failed', message = 'the mesh was recovered from a backup' WHERE state <> 'failed'`)
	return err
}
