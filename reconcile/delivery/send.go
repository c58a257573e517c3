package delivery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Pushed is a node's last pushed state, and how the node has responded.
type Pushed struct {
	splice.State               // empty if nothing was ever pushed
	Report       schema.Report // zero if the node has never reported
	Suspended    string        // who suspended pushes, when and why
	// Restored is set if the mesh was restored from a backup since the push. The node may run something newer.
	Restored bool
}

// ReadPushed returns what was last pushed to a node.
func ReadPushed(ctx context.Context, q inventory.Queryer, node string) (Pushed, error) {
	p := Pushed{State: splice.Empty(node)}
	var last *schema.Declaration
	var row statusRow
	err := q.QueryRow(ctx, `
SELECT d.body, coalesce(d.assignments, '[]'), r.body, coalesce(s.pushed > 0 AND s.pushed_hash = '', false)
FROM mesh.nodes n LEFT JOIN mesh.node_state s ON s.node = n.name LEFT JOIN mesh.reports r ON r.node = n.name
LEFT JOIN LATERAL (SELECT body, assignments FROM mesh.declarations WHERE node = $1 ORDER BY epoch DESC, generation DESC LIMIT 1) d ON true
WHERE n.name = $1`, node).Scan(&last, &p.Assignments, &row.Report, &p.Restored)
	if errors.Is(err, pgx.ErrNoRows) {
		return p, api.NoNode(node)
	}
	if err != nil {
		return p, fmt.Errorf("read the last declaration pushed to node %s: %w", node, err)
	}
	if last != nil {
		p.Declaration = *last
	}
	if row.Report != nil {
		row.Pushed, row.PushedEpoch, row.PushedHash = p.Generation, p.Epoch, p.Hash
		p.Report = row.reportWithoutStaleResults()
	}
	p.Suspended, err = describeSuspension(ctx, q, node)
	return p, err
}

// declaration returns the last pushed declaration, or nil if there is none.
func (p Pushed) declaration() *schema.Declaration {
	if p.Generation == 0 {
		return nil
	}
	return &p.Declaration
}

// Outcome returns the result of the last push for one module, as [schema.Report.ModuleOutcome] does.
func (p Pushed) Outcome(module string) (outcome, cause string) {
	return p.Report.ModuleOutcome(module, p.Generation)
}

// Update describes a change to a node's last pushed state.
type Update struct {
	Node string
	By   string
	// Edit returns the new state. Order is a composed state that determines where added modules go.
	Edit  func(Pushed) (splice.State, error)
	Order splice.State
	// Retry lists the modules that the host should try again if it has failed to apply them.
	Retry []string
	// Release is the ID of the release that makes the change. Push is set if it does so on behalf of a push.
	Release int64
	Push    bool

	renumber bool // send a new generation even if nothing changed
}

// Send edits and pushes a node's last pushed state under the node's lock, so that concurrent updates lose nothing.
// It returns the generation that contains the edit, which is the current one if nothing changed.
func (d *Delivery) Send(ctx context.Context, c *extension.Context, tx pgx.Tx, update Update) (int64, error) {
	composed, err := readComposedDeclaration(ctx, tx, update.Node, true)
	if err != nil {
		return 0, err
	}
	last, err := ReadPushed(ctx, tx, update.Node)
	switch {
	case err != nil:
		return 0, err
	case composed == nil:
		return 0, fmt.Errorf("no declaration has been composed yet for node %s", update.Node)
	case last.Suspended != "":
		return 0, &api.Error{Code: api.CodeBlocked, Message: update.Node + " is " + last.Suspended, Remedy: "mesh node resume " + update.Node}
	}
	next, err := update.Edit(last)
	if err == nil {
		next, err = next.Arranged(composed.state(), update.Order)
	}
	if err != nil {
		return 0, err
	}
	generation, _, err := d.sendState(ctx, c, tx, last, next, update)
	return generation, err
}

// sendState signs and stores next, and schedules its delivery. If the node needs no new generation, the last one
// is delivered again. The caller must hold the node's lock.
func (d *Delivery) sendState(
	ctx context.Context, c *extension.Context, tx pgx.Tx, last Pushed, next splice.State, update Update,
) (generation int64, again bool, err error) {
	seen, failed, err := readNodeApplyProgress(ctx, tx, next.Node, last.Generation, last.Hash)
	if err != nil {
		return 0, false, err
	}
	retry := slices.DeleteFunc(slices.Clone(update.Retry), func(module string) bool {
		outcome, _ := last.Outcome(module)
		return !api.ApplyFailed(outcome) || !next.Has(module)
	})
	retryable := failed && last.Report.Outcome != api.NodeRolledBack
	if last.Hash == next.Hash && !last.Restored && !retryable && !update.renumber && len(retry) == 0 && seen <= last.Generation {
		return last.Generation, true, c.Work.Enqueue(ctx, tx, workDeliver, next.Node, time.Time{})
	}
	if next.Generation, err = nextGeneration(ctx, tx, next.Node, update.Release); err != nil {
		return 0, false, err
	}
	next.Retries, next.Signature = nil, nil
	if slices.Contains(last.Report.Capabilities, schema.CapabilityReleases) {
		next.SetRetries(last.Retries, retry...)
	}
	signed, err := Sign(d.config.Key, d.config.Epoch, next.Declaration, next.Generation)
	if err != nil {
		return 0, false, err
	}
	if update.Push {
		update.Release = 0
	}
	if err := record(ctx, tx, signed, next.Assignments, update.By, update.Release); err != nil {
		return 0, false, err
	}
	err = c.Events.Publish(ctx, tx, extension.Event{
		Type: "node.pushed", Subject: extension.Resource{Type: "node", ID: next.Node},
		Data: map[string]any{"generation": signed.Generation, "hash": signed.Hash, "by": update.By},
	})
	if err != nil {
		return 0, false, err
	}
	return signed.Generation, false, c.Work.Enqueue(ctx, tx, workDeliver, next.Node, time.Time{})
}

// nextGeneration returns a generation above all that were pushed, reported, or reserved for another release.
func nextGeneration(ctx context.Context, q inventory.Queryer, node string, release int64) (generation int64, err error) {
	err = q.QueryRow(ctx, `
SELECT 1 + greatest(pushed, (SELECT seen FROM mesh.reports WHERE node = $1),
  (SELECT max(reserved) FROM mesh.deferred_pushes WHERE node = $1 AND release <> $2))
FROM mesh.node_state WHERE node = $1`, node, release).Scan(&generation)
	if err != nil {
		return 0, fmt.Errorf("choose the next generation of node %s: %w", node, err)
	}
	return generation, nil
}
