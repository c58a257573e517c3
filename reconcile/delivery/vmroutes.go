package delivery

import (
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/network/protection"
	"github.com/mesh-control/mesh/schema"
)

// diffForHost returns the changes and warnings of a push to a host with the given capabilities.
func diffForHost(capabilities []string, before, after *schema.Declaration) ([]api.Change, []api.PlanWarning) {
	protections := protection.PlanWarnings(before, after)
	changes := append([]api.Change{}, compose.Diff(before, after)...)
	for i, change := range changes {
		if change.Action != "recreate" || !slices.Contains(capabilities, vm.CapabilityRoutes) {
			continue
		}
		if next := resourceByID(after.Resources, change.Resource); vm.SameGuest(resourceByID(before.Resources, next.ID), next) {
			changes[i].Action, changes[i].Interrupts = "update", false
			before = new(*before) // the warnings must not see a replacement either
			before.Resources = slices.Clone(before.Resources)
			before.Resources[slices.IndexFunc(before.Resources, func(r schema.Resource) bool { return r.ID == next.ID })] = next
		}
	}
	return changes, slices.Concat(compose.UnseenFileChanges(before, after), compose.StopFirstWarnings(before, after), protections)
}
