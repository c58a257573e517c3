package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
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
	edit  func(splice.State) splice.State // only for a push
	retry []string                        // see [delivery.Update.Retry]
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
			delete(o.sender.cache.declarations, node)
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
	var sent map[string]delivery.Pushed
	refused, err := r.attempt(ctx, func(tx pgx.Tx) (err error) {
		updates := make([]delivery.Update, len(declarations))
		partners := findRoutePartners(declarations)
		for i, changes := range declarations {
			updates[i] = o.update(ctx, tx, changes)
			updates[i].Partners = partners
		}
		sent, err = r.delivery.SendAll(ctx, r.ext, tx, updates, nil)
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

func (o *sendQueue) update(ctx context.Context, tx pgx.Tx, changes []change) delivery.Update {
	r, node := o.sender, changes[0].step.Node
	update := delivery.Update{Node: node, By: r.By, Order: r.Targets[node].state(), Release: r.ID}
	update.Trials = map[string]schema.Trial{}
	for _, c := range changes {
		update.Retry = append(update.Retry, c.retry...)
		if trial, isAsked := c.owner.trialOf(*c.step); isAsked {
			update.Trials[c.step.Module] = trial
		}
	}
	update.Edit = func(last delivery.Pushed) (splice.State, error) {
		for _, c := range changes {
			if err := c.owner.noteReplaced(ctx, tx, c.step, last); err != nil {
				return last.State, err
			}
		}
		next := applyChanges(last.State, changes)
		var conflicts []api.Blocked
		for _, c := range changes {
			if c.step.Install && !c.step.Whole {
				conflicts = append(conflicts, findConflicts(last.State, next, c.step.Module)...)
			}
		}
		return next, blockedError(conflicts)
	}
	return update
}

// applyChanges returns a node's state after the changes. The plain updates at their start, of which a push may have many, share one copy.
func applyChanges(state splice.State, changes []change) splice.State {
	updates := map[string]splice.State{}
	for ; len(changes) > 0 && changes[0].onlyUpdates(state); changes = changes[1:] {
		s := changes[0].step
		t := changes[0].owner.Targets[s.Node]
		updates[s.Module] = t.state()
		state = t.withRegistry(state)
	}
	if len(updates) > 0 {
		state = state.WithUpdates(updates)
	}
	for _, c := range changes {
		if c.edit != nil {
			state = c.edit(state)
		} else {
			state = c.owner.apply(*c.step, state)
		}
	}
	return state
}

// onlyUpdates reports whether the change replaces the version of a module that the node has, and does nothing else.
func (c change) onlyUpdates(state splice.State) bool {
	s := c.step
	t := c.owner.Targets[s.Node]
	isPlain := s.Kind == api.StepReplica && s.Install && !s.Generations && len(s.Grants) == 0
	return isPlain && t.updates(s.Module) && state.Has(s.Module) && t.state().Has(s.Module)
}

func noteSent(ctx context.Context, changes []change, sent map[string]delivery.Pushed) error {
	for _, c := range changes {
		r, s := c.owner, c.step
		s.Generation = sent[s.Node].Generation
		s.Deadline = r.now.Add(r.timeout(*s))
		s.justSent = true
		s.NoGuests = len(r.guests(*s)) == 0
		r.Targets[s.Node].State.free()
		if node := r.cache.nodes[s.Node]; node != nil {
			node.NotePush(sent[s.Node].Declaration, s.Module)
		}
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
				nodes = slices.DeleteFunc(sortedKeys(other.Targets), func(node string) bool { return !other.Targets[node].changes(module) })
			}
			partners[r.Module][module] = nodes
		}
	}
	return partners
}
