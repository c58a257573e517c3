package delivery

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// Pushed is a node's last pushed state, and how the node has responded.
type Pushed struct {
	splice.State               // empty if nothing was ever pushed
	Report       schema.Report // zero if the node has never reported
	Suspended    string        // who suspended pushes, when and why
	// Restored is set if the mesh was restored from a backup since the node's last push. The node may run something newer.
	Restored bool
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
	// Trials has the modules whose new version the host should compare with the previous one.
	Trials map[string]schema.Trial
	// Release is the ID of the release that makes the change.
	Release int64
	// Partners lists the modules between which the same push passes host names.
	Partners hostnames.Partners
}

// Send edits and pushes a node's last pushed state under the node's lock, so that concurrent updates lose nothing.
// It returns the generation that contains the edit, which is the current one if nothing changed.
func (d *Delivery) Send(ctx context.Context, c *extension.Context, tx pgx.Tx, update Update) (int64, error) {
	sent, err := d.SendAll(ctx, c, tx, []Update{update}, nil)
	return sent[update.Node].Generation, err
}

// SendAll is like [Delivery.Send] for one release's updates of different nodes, and returns their new states. It ignores
// its last argument.
func (d *Delivery) SendAll(ctx context.Context, c *extension.Context, tx pgx.Tx, updates []Update, _ map[string]Pushed) (map[string]Pushed, error) {
	if len(updates) == 0 {
		return nil, nil
	}
	nodes := make([]string, len(updates))
	for i, update := range updates {
		nodes[i] = update.Node
	}
	composed, err := readComposedStates(ctx, tx, nodes, true)
	if err != nil {
		return nil, err
	}
	current, err := ReadPushedToAll(ctx, tx, nodes)
	if err != nil {
		return nil, err
	}
	all := make([]outgoing, len(updates))
	for i, update := range updates {
		last, exists := current[update.Node]
		switch {
		case !exists:
			return nil, api.NoNode(update.Node)
		case composed[update.Node] == nil:
			return nil, fmt.Errorf("no declaration has been composed yet for node %s", update.Node)
		case last.Suspended != "":
			return nil, &api.Error{Code: api.CodeBlocked, Message: update.Node + " is " + last.Suspended, Remedy: "mesh node resume " + update.Node}
		}
		all[i] = outgoing{last: last, retry: update.Retry, trials: update.Trials}
		if all[i].next, err = update.Edit(last); err != nil {
			return nil, err
		}
	}
	err = inParallel(len(all), func(i int) (err error) {
		wanted := composed[nodes[i]].state()
		all[i].next, err = all[i].next.WithDependencies(wanted).Arranged(wanted, updates[i].Order)
		return err
	})
	if err != nil {
		return nil, err
	}
	return d.signAndDeliver(ctx, c, tx, updates[0], all)
}

// signAndDeliver stores the new generations on behalf of update, schedules the delivery of all, and returns the nodes' states.
// The caller must hold the nodes' locks.
func (d *Delivery) signAndDeliver(ctx context.Context, c *extension.Context, tx pgx.Tx, update Update, all []outgoing) (map[string]Pushed, error) {
	states := make([]Pushed, len(all))
	for i, o := range all {
		states[i] = o.last
	}
	progress, err := readProgress(ctx, tx, states, update.Release)
	if err != nil {
		return nil, err
	}
	records := make([]*pushRecord, len(all))
	err = inParallel(len(all), func(i int) (err error) {
		states[i], records[i], err = d.signIfNeeded(all[i], progress[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	sent := make(map[string]Pushed, len(all))
	for i, r := range records {
		sent[states[i].Node] = states[i]
		if r == nil {
			continue
		}
		if err := r.store(ctx, tx, states[i].Declaration, update); err != nil {
			return nil, err
		}
		err := c.Events.Publish(ctx, tx, extension.Event{
			Type: "node.pushed", Subject: extension.Resource{Type: "node", ID: r.node},
			Data: map[string]any{"generation": r.generation, "hash": r.hash, "by": update.By},
		})
		if err != nil {
			return nil, err
		}
	}
	return sent, c.Work.EnqueueMany(ctx, tx, workDeliver, slices.Sorted(maps.Keys(sent)))
}

// outgoing is a state that is being sent to a node.
type outgoing struct {
	last  Pushed
	next  splice.State
	retry []string // see [Update.Retry]
	// trials are those of [Update.Trials].
	trials map[string]schema.Trial
	whole  bool // an operator pushes the node's whole desired state
}

// signIfNeeded signs and encodes o.next as a new generation. It returns no record if delivering the last one again is enough.
func (d *Delivery) signIfNeeded(o outgoing, progress nodeProgress) (Pushed, *pushRecord, error) {
	last, next := o.last, o.next
	retry := slices.DeleteFunc(slices.Clone(o.retry), func(module string) bool {
		outcome, _ := last.Outcome(module)
		return !api.ApplyFailed(outcome) || !next.Has(module)
	})
	retryable := progress.Failed && last.Report.Outcome != api.NodeRolledBack
	renumber := o.whole && progress.Abandoned
	if last.Hash == next.Hash && !last.Restored && !retryable && !renumber && len(retry) == 0 && progress.Seen <= last.Generation {
		return last, nil, nil
	}
	next.Generation, next.Retries, next.Signature = progress.Next, nil, nil
	next.SetRetries(last.Retries, retry...)
	next.Trials = o.nextTrials(next.Generation)
	signed, err := Sign(d.config.Key, d.config.Epoch, next.Declaration, next.Generation)
	if err != nil {
		return last, nil, err
	}
	next.Declaration = signed
	record, err := newPushRecord(signed, next.Assignments)
	return Pushed{State: next, Report: last.Report}, record, err
}

// nextTrials returns the new trials, and the earlier ones of unchanged modules that the host may not have applied yet.
func (o outgoing) nextTrials(generation int64) map[string]schema.Trial {
	trials := map[string]schema.Trial{}
	for module, trial := range o.last.Trials {
		outcome, _ := o.last.Report.ModuleOutcome(module, trial.Generation)
		if outcome != api.NodeApplied && !slices.Contains(o.retry, module) && splice.SameModule(o.last.State, o.next, module) {
			trials[module] = trial
		}
	}
	for module, trial := range o.trials {
		trial.Generation = generation
		trials[module] = trial
	}
	return trials
}

// nodeProgress determines the generation of a node's next push.
type nodeProgress struct {
	// Seen is the newest generation that the host has received. It can be ahead of the controller's count if the node
	// was removed and joined again.
	Seen int64
	// Failed is set if the host failed to apply the last push. It retries only when it receives a new generation.
	Failed bool
	// Abandoned is set if a deferred push used its reserved generation for a provider, and then failed. Watching that
	// generation reports the failure.
	Abandoned bool
	// Next is above all generations that were pushed, reported, or reserved for another release.
	Next int64
}

// readProgress returns the progress of the nodes that received the given pushes, in the same order.
func readProgress(ctx context.Context, q inventory.Queryer, last []Pushed, release int64) ([]nodeProgress, error) {
	nodes, generations, hashes := make([]string, len(last)), make([]int64, len(last)), make([]string, len(last))
	for i, p := range last {
		nodes[i], generations[i], hashes[i] = p.Node, p.Generation, p.Hash
	}
	return store.Rows(ctx, q, pgx.RowToStructByPos[nodeProgress], "choose the nodes' next generations", `
SELECT coalesce(r.seen, 0),
  coalesce(r.seen = l.generation AND r.outcome IN ('failed', 'rolled-back') OR (r.body->>'refused')::bigint = l.generation
    OR r.applied = l.generation AND r.applied_hash NOT IN ('', l.hash), false),
  EXISTS (SELECT FROM mesh.deferred_pushes WHERE node = l.node AND reserved = l.generation AND (sent = 0 OR failure IS NOT NULL)),
  1 + greatest(s.pushed, r.seen, (SELECT max(reserved) FROM mesh.deferred_pushes WHERE node = l.node AND release <> $4))
FROM unnest($1::text[], $2::bigint[], $3::text[]) WITH ORDINALITY AS l (node, generation, hash, position)
LEFT JOIN mesh.node_state s USING (node) LEFT JOIN mesh.reports r USING (node) ORDER BY position`, nodes, generations, hashes, release)
}
