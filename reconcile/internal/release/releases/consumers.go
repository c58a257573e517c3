package releases

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// findStrandedConsumers lists the modules that keep a provider's old address, because its release changes only the provider.
func (p *planned) findStrandedConsumers(ctx context.Context, q extension.Queryer) error {
	if p.Previous == "" || p.Manifest == "" || p.Previous == p.Manifest {
		return nil
	}
	manifests, err := inventory.Documents(ctx, q, []string{p.Previous, p.Manifest})
	if err != nil {
		return err
	}
	moved := map[string]bool{}
	for _, before := range manifests[p.Previous].Provides {
		for _, after := range manifests[p.Manifest].Provides {
			if before.Name == after.Name && (before.Port != after.Port || before.Host != after.Host) {
				moved[before.Name] = true
			}
		}
	}
	if len(moved) == 0 {
		return nil
	}
	mesh, err := inventory.MeshOfDependencies(ctx, q)
	if err != nil {
		return err
	}
	consumers := map[string]bool{}
	for _, node := range mesh.Nodes {
		for _, placed := range compose.Resolve(mesh, node.Name).Modules {
			for provision, binding := range placed.Bindings {
				if moved[provision] && binding.Module == p.Module && placed.Assignment.Module != p.Module {
					consumers[placed.Assignment.Module] = true
				}
			}
		}
	}
	p.Consumers = slices.DeleteFunc(sortedKeys(consumers), func(module string) bool { return slices.Contains(p.Part.Partners, module) })
	return nil
}

// describeStranded returns a warning for each consumer within the scope, and one for all others.
func describeStranded(scope extension.Scope, provider string, consumers []string) (warnings []string) {
	for _, module := range consumers {
		if scope.Module(module) {
			warnings = append(warnings, fmt.Sprintf("%s uses the old address of %s until you run mesh deploy %[1]s --keep-build", module, provider))
		} else {
			warnings = append(warnings, "other modules use the old address of "+provider+" until an administrator deploys them")
		}
	}
	return distinct(warnings)
}
