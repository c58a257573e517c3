package delivery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// Kinds of work queue item that this extension processes.
const (
	workDeliver = "node.deliver"
	workSweep   = "node.deliver-sweep"
)

// resendAfter is how long to wait before resending an unacknowledged declaration.
const resendAfter = 30 * time.Second

// publishDeclaration publishes a node's newest declaration to the broker, unless the node has acknowledged
// it.
func (d *Delivery) publishDeclaration(ctx context.Context, run *extension.Run, node string) (string, error) {
	var body []byte
	var epoch, generation int64
	// Do not send while several machines (clones) report as this node: they read the same broker queue, so
	// any of them could receive the declaration. resendUnacknowledged retries later.
	err := run.Store.QueryRow(ctx, `
SELECT epoch, generation, body FROM mesh.nodes n,
  LATERAL (SELECT * FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) d
WHERE n.name = $1 AND acknowledged_at IS NULL AND `+inventory.ClonesColumn()+` IS NULL`, node).Scan(&epoch, &generation, &body)
	if errors.Is(err, pgx.ErrNoRows) {
		return extension.Done, nil
	}
	if err != nil {
		return "", fmt.Errorf("read the declaration to send to node %s: %w", node, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	message := bus.Message{
		Exchange: bus.Orders, Key: bus.DeclareQueue(node), CorrelationID: fmt.Sprintf("%s/%d/%d", node, epoch, generation),
		Type: "declaration", Body: body,
	}
	err = d.config.Bus.Publish(ctx, message)
	if errors.Is(err, bus.ErrUnrouted) || errors.Is(err, bus.ErrNotFound) {
		if err = bus.DeclareNode(ctx, d.config.Bus, node); err == nil {
			err = d.config.Bus.Publish(ctx, message)
		}
	}
	if err != nil {
		return "", fmt.Errorf("send declaration to node %s: %w", node, err)
	}
	// This needs no fenced transaction: it is true even if the lease has been lost meanwhile.
	_, err = run.Store.Exec(ctx, `UPDATE mesh.declarations SET published_at = mesh.mesh_now() WHERE node = $1 AND epoch = $2 AND generation = $3`,
		node, epoch, generation)
	if err != nil {
		return "", fmt.Errorf("record the delivery to node %s: %w", node, err)
	}
	return extension.Done, nil
}

// resendUnacknowledged schedules another delivery of each declaration that its node has not acknowledged
// within resendAfter. It also does the periodic upkeep of the parts.
func (d *Delivery) resendUnacknowledged(ctx context.Context, run *extension.Run, _ string) (string, error) {
	parts.ExpireCache(time.Now())
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		if err := CatchUp(ctx, tx); err != nil {
			return err
		}
		nodes, err := store.Rows(ctx, tx, pgx.RowTo[string], "list nodes with unacknowledged declarations", `
SELECT DISTINCT node FROM mesh.declarations
WHERE acknowledged_at IS NULL AND coalesce(published_at, pushed_at) < mesh.mesh_now() - $1::interval`, resendAfter)
		if err != nil {
			return err
		}
		return run.Work.EnqueueMany(ctx, tx, workDeliver, nodes)
	})
}

// acknowledgeReportedDeclarations marks the declarations that a node reports as received or refused, so that
// they are not sent again. It also stores the reported outcomes.
func (d *Delivery) acknowledgeReportedDeclarations(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	err := work.QueueExec(ctx, tx, "mark declarations as acknowledged by node "+report.Node, `
UPDATE mesh.declarations SET acknowledged_at = mesh.mesh_now()
WHERE node = $1 AND acknowledged_at IS NULL AND
  ((epoch, generation) <= ($2, $3) OR epoch = $2 AND generation = $4)`, report.Node, report.Epoch, report.Seen, report.Refused)
	if err != nil {
		return err
	}
	c.AfterCommit(tx, d.changed.Notify)
	return recordPushOutcomes(ctx, tx, report)
}
