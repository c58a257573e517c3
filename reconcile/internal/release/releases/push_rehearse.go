package releases

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// maxRehearsalRounds ends the compositions of nodes that keep invalidating each other.
const maxRehearsalRounds = 8

// Rehearse composes the nodes that tx has invalidated, and adds the nodes, releases and removals of a push to out.
// sections has an entry for each node. The caller must roll tx back.
func Rehearse(
	ctx context.Context, c *extension.Context, tx pgx.Tx, composer desired.Composer, sections map[string]extension.Section, out *api.RefPlan,
) error {
	nodes := sortedKeys(sections)
	stale, err := work.Pending(ctx, tx, work.Filter{Kinds: map[string][]string{extension.ComposeKind: nodes}})
	if err != nil {
		return err
	}
	for round := 0; len(stale) > 0 && round < maxRehearsalRounds; round++ {
		if stale, err = composer.Compose(ctx, tx, c.Devices, sections, stale...); err != nil {
			return err
		}
	}
	if nodes, err = delivery.NodesNeedingAttention(ctx, tx, nodes); err != nil {
		return err
	}
	// Releases in progress will have ended by the time of the push, so they hold nothing back.
	pending, err := delivery.ReadPending(ctx, tx, nodes, false)
	if err != nil {
		return err
	}
	describer := nodePlanner{Chooser: plan.NewChooser(pending, plan.Selection{}), q: tx, connections: 1, onlyBehind: true}
	plans, reviewed, err := describer.planNodes(ctx, nodes)
	if err != nil {
		return err
	}
	out.Nodes = append(out.Nodes, plans...)
	out.Releases = map[string][]string{}
	out.Removals = map[string][]string{}
	for _, n := range reviewed.nodes {
		for _, module := range n.Changed {
			out.Releases[module] = append(out.Releases[module], n.Result.Node)
			if !n.Next.Has(module) {
				out.Removals[module] = append(out.Removals[module], n.Result.Node)
			}
		}
	}
	return nil
}
