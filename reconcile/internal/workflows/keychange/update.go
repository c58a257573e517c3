package keychange

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/schema"
)

// reconnectTimeout is how long after the controller's start a silent node counts as updating. The switch stops the controller and
// restarts the broker, so every node has been silent, and a client that stopped waiting then would leave modules with revoked logins.
const reconnectTimeout = 2 * time.Minute

// pass is one run of the reconciler. It sends the providers their new grants, and the modules whose grants are in place their new
// credentials.
type pass struct {
	Config
	c        *extension.Context
	updates  map[string]*nodeUpdate
	awaited  []string // the nodes that must rejoin
	nodes    map[string]nodeState
	busy     []string // the modules with a release, restore or move
	silent   []string
	sections map[string]extension.Section
	drafts   map[string]desired.Draft
}

func (config Config) updateNodes(ctx context.Context, run *extension.Run, _ string) (string, error) {
	p := &pass{Config: config, c: run.Context, drafts: map[string]desired.Draft{}}
	if err := p.read(ctx, run.Store); err != nil {
		return "", err
	}
	if len(p.activeNodes()) == 0 {
		return extension.Done, nil // a rejoin enqueues the key
	}
	if err := p.readSections(ctx); err != nil {
		return "", err
	}
	err := run.Tx(ctx, func(tx pgx.Tx) error { return p.advance(ctx, tx) })
	if errors.Is(err, delivery.ErrChanged) { // the drafts are of versions that a concurrent release has replaced
		err = nil
	}
	return extension.SyncAgain, err
}

func (p *pass) read(ctx context.Context, q extension.Queryer) (err error) {
	if p.updates, err = readUpdates(ctx, q); err != nil {
		return err
	}
	if p.awaited, err = inventory.AwaitingRejoin(ctx, q); err != nil {
		return err
	}
	if time.Since(p.started) > reconnectTimeout {
		if p.silent, err = nodehealth.Unreachable(ctx, q); err != nil {
			return err
		}
	}
	all, err := readNodes(ctx, q)
	if err != nil {
		return err
	}
	p.nodes = map[string]nodeState{}
	for _, node := range all {
		p.nodes[node.Name] = node
	}
	return nil
}

// readSections collects the extensions' additions, which is not possible in a transaction.
func (p *pass) readSections(ctx context.Context) (err error) {
	p.sections = map[string]extension.Section{}
	for _, node := range slices.Concat(p.consumerNodes(), p.providerNodes()) {
		if p.sections[node], err = desired.SectionsOfNode(ctx, p.c, node); err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) isTrusted(node string) bool { return !slices.Contains(p.awaited, node) }

func (p *pass) isActive(node string) bool { return p.updates[node] != nil && p.isTrusted(node) }

// activeNodes returns the nodes that trust the new key, and have not completed their update.
func (p *pass) activeNodes() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.updates)), func(node string) bool { return !p.isTrusted(node) })
}

// dueGrants returns the pushed grants of a trusted node that are replaced now: all of an active node's, and elsewhere those of
// the active nodes' modules.
func (p *pass) dueGrants(node string) (grants []schema.GrantID) {
	if !p.isTrusted(node) {
		return nil
	}
	for _, r := range p.nodes[node].pushed.Resources() {
		grant, isGrant := schema.ParseGrantID(r.ID)
		if isGrant && (p.isActive(node) || (p.isActive(grant.Node) && slices.Contains(p.updates[grant.Node].Unsent, grant.Consumer))) {
			grants = append(grants, grant)
		}
	}
	return grants
}

func (p *pass) providerNodes() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.nodes)), func(node string) bool { return len(p.dueGrants(node)) == 0 })
}

// consumerNodes includes nodes that must rejoin, because composing them is what replaces their logins.
func (p *pass) consumerNodes() []string {
	consumers := p.activeNodes()
	for node := range p.nodes {
		for _, grant := range p.dueGrants(node) {
			if p.updates[grant.Node] != nil {
				consumers = append(consumers, grant.Node)
			}
		}
	}
	slices.Sort(consumers)
	return slices.Compact(consumers)
}

func (p *pass) advance(ctx context.Context, tx pgx.Tx) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	if err := p.readBusy(ctx, tx); err != nil {
		return err
	}
	for _, node := range p.activeNodes() {
		if err := p.startAndCheck(ctx, tx, node); err != nil {
			return err
		}
	}
	providers := p.providerNodes()
	for _, node := range slices.Concat(p.consumerNodes(), providers) { // a provider is composed again, with its consumers' new logins
		if err := p.compose(ctx, tx, node); err != nil {
			return err
		}
	}
	// Sending changes what is due, so all nodes are planned first.
	var plans []nodePlan
	for _, node := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.activeNodes(), providers)))) {
		plans = append(plans, p.plan(node))
	}
	for _, plan := range plans {
		if err := p.send(ctx, tx, plan); err != nil {
			return err
		}
	}
	for _, node := range p.activeNodes() {
		if err := p.updates[node].save(ctx, tx, node); err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) readBusy(ctx context.Context, tx pgx.Tx) error {
	releasing, err := releases.UnfinishedModules(ctx, tx)
	if err != nil {
		return err
	}
	holds, err := moduledata.Holds(ctx, tx)
	if err != nil {
		return err
	}
	p.busy = slices.AppendSeq(releasing, maps.Keys(holds))
	return nil
}

func (p *pass) startAndCheck(ctx context.Context, tx pgx.Tx, node string) error {
	update := p.updates[node]
	if !update.Started {
		if err := p.ReissueBuilder(ctx, p.c, tx, node); err != nil {
			return err
		}
		update.Started = true
	}
	return update.advanceSent(ctx, p.c, tx, p.nodes[node])
}

// compose drafts a node with the versions that it was last sent.
func (p *pass) compose(ctx context.Context, tx pgx.Tx, node string) error {
	versions, err := desired.PushedVersions(ctx, tx, p.nodes[node].pushed.Set)
	if err != nil {
		return err
	}
	drafts, err := p.Composer.Draft(ctx, p.c, tx, desired.Request{Node: node, Sections: p.sections[node], Versions: versions})
	if err != nil {
		return err
	}
	draft := drafts[0]
	p.drafts[node] = draft
	return p.c.Work.EnqueueMany(ctx, tx, extension.ComposeKind, draft.Stale)
}

func (p *pass) send(ctx context.Context, tx pgx.Tx, plan nodePlan) error {
	last, update := p.nodes[plan.node].pushed, p.updates[plan.node]
	if update != nil {
		update.Obstacle = plan.obstacle
		for _, module := range plan.skipped {
			update.skip(module)
		}
	}
	if last.Generation == 0 || last.Suspended != "" || last.Restored {
		return nil
	}
	generation := last.Generation
	if plan.changes {
		sent, err := p.Delivery.Send(ctx, p.c, tx, delivery.Origin{By: requestedBy}, delivery.UpdateTo(last, plan.next))
		if err != nil {
			return err
		}
		generation = sent[plan.node].Generation
		if err := p.c.Desired.Invalidate(ctx, tx, plan.node); err != nil { // a module that is held back keeps its last push
			return err
		}
	}
	for _, module := range plan.modules {
		update.markSent(module, &sentModule{Generation: generation, Restart: resourcesToRestart(last.Set, plan.next, module)})
	}
	return nil
}

func isBlocked(draft desired.Draft, module string) bool {
	return !draft.Has(module) || slices.ContainsFunc(draft.Blocked, func(b api.Blocked) bool { return b.Module == module })
}
