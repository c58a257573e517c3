package delivery

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// Reason codes for a module that is held back because another one is.
const (
	// awaitsProvider holds a consumer, whose desired state has the address of a provider's version that the push does not release.
	awaitsProvider = "AwaitsProvider"
	// awaitsConsumer holds a provider whose new address a consumer would not get.
	awaitsConsumer = "AwaitsConsumer"
	// awaitsSuccessor holds the removal of a module that another one replaces.
	awaitsSuccessor = "AwaitsSuccessor"
)

// pushScope is what the plans of all nodes of one push have in common.
type pushScope struct {
	unfinished Unfinished
	linked     map[string]api.Blocked // by module; see [readPushScope]
	selection  *selection             // nil for a push of every module
	rollsBack  bool                   // the push rolls a node back, so no volume holds a module back
}

// readPushScope finds the modules that must stay as they are because a push leaves out another, or because they have a [KeptVersion].
// nodes is nil for a push to all.
func readPushScope(ctx context.Context, q inventory.Queryer, unfinished Unfinished, selected *selection, nodes []string, retry bool) (pushScope, error) {
	scope := pushScope{unfinished: selected.limitUnfinished(unfinished), linked: map[string]api.Blocked{}, selection: selected}
	kept, err := ReadKeptVersions(ctx, q)
	if err != nil {
		return scope, err
	}
	for _, k := range kept {
		scope.linked[k.Module] = k.Blocked()
	}
	if err := scope.holdReplacedModules(ctx, q, retry); err != nil {
		return scope, err
	}
	moves, err := ReadAddressMoves(ctx, q)
	if err != nil {
		return scope, err
	}
	if len(moves) == 0 {
		return scope, nil
	}
	var involved []string
	for _, move := range moves {
		involved = append(involved, move.InvolvedNodes()...)
	}
	in, err := readPushInputs(ctx, q, involved, scope, false)
	if err != nil {
		return scope, err
	}
	for range moves { // a consumer can be the provider of another move
		for _, move := range moves {
			if err := scope.holdTogether(in, move, nodes, retry); err != nil {
				return scope, err
			}
		}
	}
	return scope, nil
}

// InvolvedNodes returns the sorted nodes of the provider and its consumers.
func (m AddressMove) InvolvedNodes() []string {
	nodes := slices.Concat(slices.Collect(maps.Values(m.Consumers))...)
	return slices.Compact(slices.Sorted(slices.Values(append(nodes, m.Nodes...))))
}

// holdTogether holds back the provider and the consumers of a move, unless all can be released.
func (s pushScope) holdTogether(in pushInputs, move AddressMove, pushed []string, retry bool) error {
	if move.route.Host != "" {
		return s.holdHandover(in, move, pushed, retry)
	}
	stays, err := in.holdsBack(move.Provider, move.Nodes, retry)
	if err != nil {
		return err
	}
	stays = stays || slices.ContainsFunc(move.Nodes, func(node string) bool {
		return in.last[node].Suspended != "" || (pushed != nil && !slices.Contains(pushed, node))
	})
	var free []string
	for _, consumer := range slices.Sorted(maps.Keys(move.Consumers)) {
		running := slices.DeleteFunc(slices.Clone(move.Consumers[consumer]), func(node string) bool { return !in.last[node].Has(consumer) })
		held, err := in.holdsBack(consumer, running, retry)
		if err != nil {
			return err
		}
		if !held {
			free = append(free, consumer)
		} else if !stays {
			stays = true
			s.linked[move.Provider] = api.Blocked{
				Module: move.Provider, Reason: awaitsConsumer, Message: "its address changes, but " + consumer + ", which uses it, is held back",
				Remedy: "fix " + consumer + " and push again, or release the provider alone: mesh stop " + consumer + " && mesh deploy " + move.Provider,
			}
		}
	}
	for _, consumer := range free {
		if stays {
			s.linked[consumer] = api.Blocked{
				Module: consumer, Reason: awaitsProvider, Message: "it would get the new address of " + move.Provider + ", which this push does not release",
				Remedy: "push both, or release it with the address that works now: mesh deploy " + consumer,
			}
		}
	}
	return nil
}

// holdsBack reports whether a push would hold a module back on one of the nodes.
func (in pushInputs) holdsBack(module string, nodes []string, retry bool) (bool, error) {
	if _, linked := in.linked[module]; linked {
		return true, nil
	}
	for _, node := range nodes {
		if in.composed[node] == nil {
			continue
		}
		c, err := in.choose(node, retry)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(c.blocked, func(b api.Blocked) bool { return b.Module == module }) {
			return true, nil
		}
	}
	return false, nil
}

// holdReplacedModules holds back the removal of each module whose successor is held back to protect its data or routes, or has failed.
func (s pushScope) holdReplacedModules(ctx context.Context, q inventory.Queryer, retry bool) error {
	successors, err := store.Value[[]string](ctx, q, "list the new modules that are held back", `
SELECT ARRAY(SELECT b->>'module' FROM mesh.node_state, jsonb_array_elements(blocked) b WHERE blocked <> '[]' AND b->>'reason' = ANY($1)
  UNION SELECT module FROM mesh.rejected_versions r JOIN mesh.node_state s USING (node)
  WHERE NOT $2 AND s.pushed > 0 AND NOT EXISTS (SELECT FROM mesh.replicas WHERE (node, module) = (r.node, r.module)))`,
		[]string{compose.DataElsewhere, compose.RouteInvalid}, retry)
	if err != nil {
		return err
	}
	if len(successors) == 0 {
		return nil
	}
	mesh, err := inventory.Mesh(ctx, q)
	if err != nil {
		return err
	}
	assigned := map[string][]string{}
	for _, a := range mesh.Assignments {
		assigned[a.Module] = append(assigned[a.Module], a.Node)
	}
	for _, successor := range successors {
		for module := range mesh.Manifests {
			if len(assigned[successor]) == 0 || len(assigned[module]) > 0 || !replaces(mesh, successor, module) {
				continue
			}
			if err := s.holdUntilReplaced(ctx, q, module, successor, assigned[successor], retry); err != nil {
				return err
			}
		}
	}
	return nil
}

// holdUntilReplaced holds a module back if the push holds its successor back on one of that module's nodes.
func (s pushScope) holdUntilReplaced(ctx context.Context, q inventory.Queryer, module, successor string, nodes []string, retry bool) error {
	in, err := readPushInputs(ctx, q, nodes, s, false)
	if err != nil {
		return err
	}
	held, err := in.holdsBack(successor, nodes, retry)
	if err != nil {
		return err
	}
	if held {
		s.linked[module] = api.Blocked{
			Module: module, Reason: awaitsSuccessor, Message: "it keeps running, because " + successor + ", which replaces it, is held back",
			Remedy: "mesh why " + successor + "; to stop it anyway: mesh rm " + module,
		}
	}
	return nil
}

func replaces(mesh compose.Mesh, successor, module string) bool {
	next, old := mesh.Manifests[successor].Document.Source, mesh.Manifests[module].Document.Source
	hasItsPlace := next.Repository == old.Repository && next.Path == old.Path && next.Environment == old.Environment
	return hasItsPlace || slices.ContainsFunc(mesh.Handovers[successor], func(h compose.Handover) bool { return h.Previous == module })
}
