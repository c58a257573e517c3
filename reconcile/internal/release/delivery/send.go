package delivery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// ErrChanged means that a node no longer has the part that a change expects. The caller must read the node again.
var ErrChanged = errors.New("the node was sent another change meanwhile")

// Origin describes who sends a declaration.
type Origin struct {
	By      string
	Release int64 // 0 if there is none
	// Partners lists the modules between which the same push passes host names.
	Partners hostnames.Partners
	// Installer is set if the caller hands the declaration to the host itself, while no controller runs. It always gets a new
	// generation, also for a suspended node.
	Installer bool
}

// Update describes the changes of one node.
type Update struct {
	Node    string
	Changes []parts.Change
	// Order determines where added modules go, if the node's wanted parts lack them.
	Order parts.Set
	// Retry lists the modules that the host should try again if it has failed to apply them. RetryAll does not ask for a failure.
	Retry    []string
	RetryAll bool
	// Trials has the modules whose new version the host should compare with the previous one.
	Trials map[string]schema.Trial
	// Whole is set if an operator pushes the node's whole desired state, and then watches the generation.
	Whole bool
}

// UpdateTo returns the update that takes a node from its last declaration to next.
func UpdateTo(last parts.Node, next parts.Set) Update {
	return Update{Node: last.Node, Changes: parts.Diff(last.Set, next), Order: next}
}

// Send is the only sender of declarations. It locks the nodes, applies the updates to their sent parts, and then joins, signs and
// stores their declarations, which a reconciler publishes. It returns the nodes. One keeps its generation if nothing has changed.
func (d *Delivery) Send(
	ctx context.Context, c *extension.Context, tx pgx.Tx, origin Origin, updates ...Update,
) (map[string]parts.Node, error) {
	if len(updates) == 0 {
		return nil, nil
	}
	all, err := lockOutgoing(ctx, tx, origin, updates)
	if err != nil {
		return nil, err
	}
	err = work.InParallel(runtime.GOMAXPROCS(0), len(all), func(i int) error { return d.sign(&all[i], origin) })
	if err != nil {
		return nil, err
	}
	sent := make(map[string]parts.Node, len(all))
	var events []extension.Event
	for _, o := range all {
		sent[o.Node] = o.next
		if o.body != nil {
			events = append(events, extension.Event{
				Type: "node.pushed", Subject: extension.Resource{Type: "node", ID: o.Node},
				Data: map[string]any{"generation": o.next.Generation, "hash": o.next.Hash, "by": origin.By},
			})
		}
	}
	if err := record(ctx, tx, origin, all...); err != nil {
		return nil, err
	}
	if origin.Installer {
		return sent, nil
	}
	for _, event := range events {
		if err := c.Events.Publish(ctx, tx, event); err != nil {
			return nil, err
		}
	}
	return sent, c.Work.EnqueueMany(ctx, tx, workDeliver, slices.Sorted(maps.Keys(sent)))
}

// outgoing is an update that is being sent.
type outgoing struct {
	Update
	progress   nodeProgress
	last, next parts.Node
	signed     schema.Declaration
	body       []byte // of signed; nil if delivering the last declaration again is enough
}

// LockNodes locks the nodes in name order, which blocks their compositions and pushes until the transaction ends.
func LockNodes(ctx context.Context, tx pgx.Tx, nodes ...string) error {
	return work.QueueExec(ctx, tx, "lock the nodes' declarations",
		`SELECT FROM mesh.node_state WHERE node = ANY($1) ORDER BY node COLLATE "C" FOR UPDATE`, nodes)
}

// lockOutgoing locks and reads the nodes.
func lockOutgoing(ctx context.Context, tx pgx.Tx, origin Origin, updates []Update) ([]outgoing, error) {
	names := make([]string, len(updates))
	for i, update := range updates {
		names[i] = update.Node
	}
	if err := LockNodes(ctx, tx, names...); err != nil {
		return nil, err
	}
	if err := CatchUp(ctx, tx); err != nil {
		return nil, err
	}
	nodes, err := ReadPushedBriefly(ctx, tx, names)
	if err != nil {
		return nil, err
	}
	progress, err := readProgress(ctx, tx, names, origin.Release)
	if err != nil {
		return nil, err
	}
	all := make([]outgoing, len(updates))
	for i, update := range updates {
		last := nodes[update.Node]
		switch {
		case !last.Exists():
			return nil, api.NoNode(update.Node)
		case last.WantedHash == "":
			return nil, fmt.Errorf("no declaration has been composed yet for node %s", update.Node)
		case last.Suspended != "" && !origin.Installer:
			return nil, SuspendedError(last)
		}
		all[i] = outgoing{Update: update, progress: progress[i], last: last, next: last}
	}
	return all, nil
}

// SuspendedError refuses a change of a node to which pushes are suspended.
func SuspendedError(n parts.Node) error {
	return &api.Error{Code: api.CodeBlocked, Message: n.Node + " is " + n.Suspended, Remedy: "mesh node resume " + n.Node}
}

// sign completes o, unless it needs no new generation.
func (d *Delivery) sign(o *outgoing, origin Origin) error {
	last := o.last
	next, ok := last.Apply(o.Changes)
	if !ok {
		return fmt.Errorf("send a declaration to node %s: %w", o.Node, ErrChanged)
	}
	next = next.Arranged(last.Wanted, o.Order)
	joined := next.Join()
	retry := slices.DeleteFunc(slices.Clone(o.Retry), func(module string) bool {
		outcome, _ := last.Outcome(module)
		return !api.ApplyFailed(outcome) || !next.Has(module)
	})
	retryable := o.progress.Failed && last.Report.Outcome != api.NodeRolledBack
	renumber := (o.Whole && o.progress.Abandoned) || o.progress.Seen > last.Generation || last.Restored || origin.Installer
	if last.Hash == joined.Hash && !retryable && !renumber && len(retry) == 0 {
		return nil
	}
	joined.Epoch = d.config.Epoch
	joined.Generation = o.progress.Next
	joined.Trials = o.nextTrials(next)
	if !o.RetryAll {
		joined.SetRetries(o.progress.Retries, retry...)
	}
	joined.Signature = pki.SignCanonicalDeclaration(d.config.Key, joined.Canonical())
	o.signed = joined.Declaration
	o.body = joined.Canonical()
	o.next = last.AfterSending(next, joined.Epoch, joined.Generation, retry)
	o.next.Hash = joined.Hash
	return nil
}

// nextTrials returns the new trials, and the earlier ones of unchanged modules that the host may not have applied yet.
func (o outgoing) nextTrials(next parts.Set) map[string]schema.Trial {
	trials := map[string]schema.Trial{}
	for module, trial := range o.progress.Trials {
		outcome, _ := o.last.OutcomeIn(module, trial.Generation)
		if outcome != api.NodeApplied && !slices.Contains(o.Retry, module) && parts.SameModule(o.last.Set, next, module) {
			trials[module] = trial
		}
	}
	for module, trial := range o.Trials {
		trial.Generation = o.progress.Next
		trials[module] = trial
	}
	return trials
}

// record stores each signed declaration as its node's latest push. Most writes are queued, so many nodes need few round trips.
func record(ctx context.Context, tx pgx.Tx, origin Origin, all ...outgoing) error {
	var before, after []parts.Node
	for _, o := range all {
		if o.body == nil {
			continue
		}
		if err := o.log(ctx, tx, origin); err != nil {
			return err
		}
		before = append(before, o.last)
		after = append(after, o.next)
	}
	if after == nil {
		return nil
	}
	return writeSent(ctx, tx, before, after)
}

// log adds the declaration to the node's signed log, which is also its outbox.
func (o outgoing) log(ctx context.Context, tx pgx.Tx, origin Origin) error {
	assignments := o.next.Assignments()
	inputs, err := hashAssignments(o.signed.Modules, assignments)
	if err != nil {
		return fmt.Errorf("encode the assignments on node %s: %w", o.Node, err)
	}
	err = work.QueueExec(ctx, tx, "store signed declaration for node "+o.Node, `
WITH latest AS (
  UPDATE mesh.node_state SET pushed = $3, parts_pushed = $3, pushed_hash = $4, pushed_at = mesh.mesh_now(), pushed_by = $6 WHERE node = $1)
INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, assignments, wanted, release)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, nullif($9::bigint, 0))`,
		o.Node, o.signed.Epoch, o.signed.Generation, o.signed.Hash, o.body, origin.By, assignments, inputs, origin.Release)
	if err != nil {
		return err
	}
	if err := inventory.RecordRoutesOfPartners(ctx, tx, o.signed, origin.Partners); err != nil {
		return err
	}
	return secrets.RecordPush(ctx, tx, o.signed)
}

// nodeProgress determines the generation of a node's next push, and what that carries over.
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
	// Retries and Trials are those of the last push.
	Retries map[string]int64
	Trials  map[string]schema.Trial
}

// readProgress returns the progress of the nodes, in the same order.
func readProgress(ctx context.Context, q inventory.Queryer, nodes []string, release int64) ([]nodeProgress, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[nodeProgress], "choose the nodes' next generations", `
SELECT coalesce(r.seen, 0),
  coalesce(r.seen = l.generation AND r.outcome IN ('failed', 'rolled-back') OR (r.body->>'refused')::bigint = l.generation
    OR r.applied = l.generation AND r.applied_hash NOT IN ('', l.hash), false),
  EXISTS (SELECT FROM mesh.deferred_pushes WHERE node = n.node AND reserved = l.generation AND (sent = 0 OR failure IS NOT NULL)),
  1 + greatest(0, s.pushed, r.seen, (SELECT max(reserved) FROM mesh.deferred_pushes WHERE node = n.node AND release <> $2)),
  l.body->'retries', l.body->'trials'
FROM unnest($1::text[]) WITH ORDINALITY AS n (node, position) LEFT JOIN mesh.node_state s USING (node) LEFT JOIN mesh.reports r USING (node)
LEFT JOIN LATERAL (
  SELECT generation, hash, body FROM mesh.declarations WHERE node = n.node ORDER BY epoch DESC, generation DESC LIMIT 1) l ON true
ORDER BY position`, nodes, release)
}
