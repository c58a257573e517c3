package delivery

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// addPendingChanges completes the statuses of the nodes that are behind from their parts. It uses the plan's own rules to find the
// modules that are behind although their manifest is the same, and those that a push would hold back.
func addPendingChanges(ctx context.Context, q inventory.Queryer, all []nodeStatus) error {
	var names []string
	for _, f := range all {
		if f.isBehind() || f.report.Applied != f.Pushed {
			names = append(names, f.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	pending, err := ReadPending(ctx, q, names, false)
	if err != nil {
		return err
	}
	chooser := plan.NewChooser(pending, plan.Selection{})
	for i := range all {
		f := &all[i]
		node, isRead := pending.Nodes[f.Name]
		if !isRead {
			continue
		}
		f.node = node.WithReport(f.report)
		f.Composed = node.Wanted.Manifests()
		if f.hasUnpushedChanges() {
			f.compareWithPush(chooser.Choose(f.Name))
		}
	}
	return nil
}

func (f nodeStatus) hasUnpushedChanges() bool { return f.Pushed > 0 && f.Hash != f.PushedHash }

func (f *nodeStatus) compareWithPush(choice plan.Choice) {
	last := choice.Last
	sent := parts.ChangedModules(last.Set, choice.Next)
	isHeld := false
	for _, module := range parts.ChangedModules(last.Set, last.Wanted) {
		held := slices.DeleteFunc(slices.Clone(choice.Blocked), func(b api.Blocked) bool {
			return b.Module != module || slices.Contains(f.Blocked, b)
		})
		f.Blocked = append(f.Blocked, held...)
		isHeld = isHeld || len(held) > 0
		if last.Wanted.Manifest(module) == last.Manifest(module) && (len(held) > 0 || slices.Contains(sent, module)) {
			f.Reconfigured = append(f.Reconfigured, module)
		}
	}
	if !isHeld { // a consumer is not behind for an address that no push would send
		f.Hash = choice.DeclarationHash()
	}
}

// behindModules returns the sorted modules whose part of the declaration differs from the pushed one.
func (f nodeStatus) behindModules() []string {
	return slices.DeleteFunc(sortedKeyUnion(f.Composed, f.PushedModules), func(module string) bool {
		return f.Composed[module] == f.PushedModules[module] && !slices.Contains(f.Reconfigured, module)
	})
}
