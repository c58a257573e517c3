package delivery

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/releasetags"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// stepDownFinder finds the modules that go to a lower release tag. The plans of all nodes share its results.
type stepDownFinder struct {
	mu    sync.Mutex
	known map[[2]string]string // see [releasetags.DescribeStepDown], by the digests of both manifests
}

func (f *stepDownFinder) warnings(ctx context.Context, q inventory.Queryer, before, after *schema.Declaration) (warnings []api.PlanWarning, _ error) {
	if before == nil {
		return nil, nil
	}
	for _, module := range slices.Sorted(maps.Keys(after.Modules)) {
		from, to := before.Modules[module], after.Modules[module]
		if from == "" || from == to {
			continue
		}
		step, err := f.describe(ctx, q, from, to)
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

func (f *stepDownFinder) describe(ctx context.Context, q inventory.Queryer, from, to string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := [2]string{from, to}
	if step, found := f.known[key]; found {
		return step, nil
	}
	manifests, err := inventory.Documents(ctx, q, key[:])
	if err != nil {
		return "", err
	}
	step, err := releasetags.DescribeStepDown(ctx, q, manifests[from].Source, manifests[to].Source)
	if err != nil {
		return "", err
	}
	if f.known == nil {
		f.known = map[[2]string]string{}
	}
	f.known[key] = step
	return step, nil
}
