package delivery

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/releasetags"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// stepDownWarnings names the modules that go to a lower release tag.
func (p *pushPlanner) stepDownWarnings(ctx context.Context, before, after *schema.Declaration) (warnings []api.PlanWarning, _ error) {
	if before == nil {
		return nil, nil
	}
	for _, module := range slices.Sorted(maps.Keys(after.Modules)) {
		from, to := before.Modules[module], after.Modules[module]
		if from == "" || from == to {
			continue
		}
		step, err := p.stepDowns.get([2]string{from, to}, func() (string, error) {
			manifests, err := inventory.Documents(ctx, p.q, []string{from, to})
			if err != nil {
				return "", err
			}
			return releasetags.DescribeStepDown(ctx, p.q, manifests[from].Source, manifests[to].Source)
		})
		if err != nil {
			return nil, err
		}
		if step != "" {
			warnings = append(warnings, api.PlanWarning{
				Module: module, Message: module + " steps down from " + step, Remedy: "check that the lower version can read the module's data",
			})
		}
	}
	return warnings, nil
}
