package delivery

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// maxRehearsalRounds ends the compositions of nodes that keep invalidating each other.
const maxRehearsalRounds = 8

// Rehearse composes the nodes that tx has invalidated, and adds the nodes, releases and removals of a push to plan.
// sections has an entry for each node. The caller must roll tx back.
func (d *Delivery) Rehearse(ctx context.Context, c *extension.Context, tx pgx.Tx, sections map[string]extension.Section, plan *api.RefPlan) error {
	nodes := slices.Sorted(maps.Keys(sections))
	stale, err := work.Pending(ctx, tx, work.Filter{Kinds: map[string][]string{extension.ComposeKind: nodes}})
	if err != nil {
		return err
	}
	for round := 0; len(stale) > 0 && round < maxRehearsalRounds; round++ {
		if stale, err = d.composeNow(ctx, c, tx, sections, stale); err != nil {
			return err
		}
	}
	// Releases in progress will have ended by the time of the push, so they hold nothing back.
	scope, err := readPushScope(ctx, tx, Unfinished{}, nil, nil, false)
	if err != nil {
		return err
	}
	planner := &pushPlanner{q: tx, scope: scope, reviews: true}
	plan.Releases = map[string][]string{}
	plan.Removals = map[string][]string{}
	planned, err := planner.plan(ctx, nodes, true, 1)
	if err != nil {
		return err
	}
	for _, node := range planned {
		plan.Nodes = append(plan.Nodes, node.plan)
		for _, module := range node.reviewed.Changed {
			plan.Releases[module] = append(plan.Releases[module], node.plan.Node)
			if !node.reviewed.Next.Outline.Has(module) {
				plan.Removals[module] = append(plan.Removals[module], node.plan.Node)
			}
		}
	}
	return nil
}

// composeNow does the work of the node.compose reconciler in tx, and returns the nodes that this invalidates.
func (d *Delivery) composeNow(ctx context.Context, c *extension.Context, tx pgx.Tx, sections map[string]extension.Section, nodes []string) (stale []string, _ error) {
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	inputs, err := readComposeInputs(ctx, tx, nodes)
	if err != nil {
		return nil, err
	}
	for _, node := range nodes {
		others, err := composeFromInputs(ctx, tx, d.config.Secrets, c.Devices, sections[node], inputs, node)
		if err != nil {
			return nil, err
		}
		stale = append(stale, others...)
	}
	return stale, nil
}
