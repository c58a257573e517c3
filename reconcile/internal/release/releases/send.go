package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// sendQueue collects the changes that are ready, so that those for one node share a declaration.
type sendQueue struct {
	sender *runner // the release, or the push of all releases
	byNode map[string][]change
}

// change is a step that has started and must be sent, or a push's own edit of a node.
type change struct {
	owner *runner
	step  *step
	edit  func(parts.Set) parts.Set // only for a push
	retry []string                  // see [delivery.Update.Retry]
}

func newSendQueue(sender *runner) *sendQueue {
	return &sendQueue{sender: sender, byNode: map[string][]change{}}
}

func (o *sendQueue) empty() bool { return len(o.byNode) == 0 }

func (o *sendQueue) add(c change) { o.byNode[c.step.Node] = append(o.byNode[c.step.Node], c) }

// addStarted adds a release's unsent steps. Its plan must not grow until they are sent.
func (o *sendQueue) addStarted(r *runner) {
	for i := range r.Plan {
		if s := &r.Plan[i]; s.unsent() {
			o.add(change{owner: r, step: s, retry: r.retriedModules(*s)})
		}
	}
}

// send gives each step its generation, or a refusal.
func (o *sendQueue) send(ctx context.Context) error {
	for names := range slices.Chunk(sortedKeys(o.byNode), nodesPerQuery) {
		if err := o.sender.cache.load(ctx, o.sender.tx, names); err != nil {
			return err
		}
		var declarations [][]change
		for _, node := range names {
			declarations = append(declarations, o.byNode[node])
		}
		if err := o.sendDeclarations(ctx, declarations...); err != nil {
			return err
		}
	}
	return nil
}

// sendDeclarations sends each list of changes as one declaration. After a refusal it sends them in smaller groups, so that
// only the cause fails.
func (o *sendQueue) sendDeclarations(ctx context.Context, declarations ...[]change) error {
	r := o.sender
	var sent map[string]parts.Node
	refused, err := r.attempt(ctx, func(tx pgx.Tx) (err error) {
		updates := make([]delivery.Update, len(declarations))
		for i, changes := range declarations {
			if updates[i], err = o.update(changes); err != nil {
				return err
			}
		}
		origin := delivery.Origin{By: r.By, Release: r.ID, Partners: findRoutePartners(declarations)}
		sent, err = r.delivery.Send(ctx, r.ext, tx, origin, updates...)
		return err
	})
	if err != nil {
		return err
	}
	if refused == "" {
		r.routes = routing.Observer{}
		return noteSent(ctx, slices.Concat(declarations...), sent)
	}
	if len(declarations) == 1 {
		declarations = separate(declarations[0])
	}
	if len(declarations) == 1 {
		for _, c := range declarations[0] {
			c.step.refused = refused
		}
		return nil
	}
	for _, changes := range declarations {
		if err := o.sendDeclarations(ctx, changes); err != nil {
			return err
		}
	}
	return nil
}

// separate splits a node's changes, except for those that must arrive together.
func separate(changes []change) (groups [][]change) {
	var together []change
	for _, c := range changes {
		if c.step.Joint || c.step.Whole {
			together = append(together, c)
		} else {
			groups = append(groups, []change{c})
		}
	}
	if together != nil {
		groups = append(groups, together)
	}
	return groups
}

// update returns the parts that the changes of one node replace. The node must be in the cache.
func (o *sendQueue) update(changes []change) (delivery.Update, error) {
	node := changes[0].step.Node
	last := o.sender.cache.nodes[node]
	if !last.Exists() {
		return delivery.Update{}, api.NoNode(node)
	}
	update := delivery.Update{Node: node, Order: o.sender.Targets[node].State, Trials: map[string]schema.Trial{}}
	next := last.Set
	for _, c := range changes {
		c.owner.noteReplaced(c.step, last)
		next = c.apply(next)
		update.Retry = append(update.Retry, c.retry...)
		if trial, isAsked := c.owner.trialOf(*c.step); isAsked {
			update.Trials[c.step.Module] = trial
		}
	}
	update.Changes = parts.Diff(last.Set, next)
	var conflicts []api.Blocked
	for _, c := range changes {
		if c.step.Install && !c.step.Whole {
			conflicts = append(conflicts, plan.FindConflicts(last.Set, next, c.step.Module)...)
		}
	}
	return update, blockedError(conflicts)
}

func (c change) apply(sent parts.Set) parts.Set {
	if c.edit != nil {
		return c.edit(sent)
	}
	return c.owner.apply(*c.step, sent)
}

func noteSent(ctx context.Context, changes []change, sent map[string]parts.Node) error {
	for _, c := range changes {
		r, s := c.owner, c.step
		s.Generation = sent[s.Node].Generation
		s.Deadline = r.now.Add(r.timeout(*s))
		s.justSent = true
		r.cache.put(s.Node, sent[s.Node])
		if r.Kind == api.ReleaseScale && s.Module == r.Module {
			if err := delivery.WidenRejection(ctx, r.tx, s.Module, s.Node); err != nil {
				return err
			}
		}
	}
	return nil
}

// findRoutePartners lets the releases that own the changes take host names from their partners, or back from them.
func findRoutePartners(declarations [][]change) hostnames.Partners {
	partners := hostnames.Partners{}
	for _, c := range slices.Concat(declarations...) {
		r := c.owner
		if len(r.Part.Partners) == 0 || r.siblings == nil || partners[r.Module] != nil {
			continue
		}
		partners[r.Module] = map[string][]string{}
		for _, module := range r.Part.Partners {
			nodes := []string{}
			if other := r.siblings.unfinished(module); other != nil {
				nodes = slices.DeleteFunc(sortedKeys(other.Targets), func(node string) bool { return !other.Targets[node].Changes(module) })
			}
			partners[r.Module][module] = nodes
		}
	}
	return partners
}
