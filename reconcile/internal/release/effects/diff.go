package effects

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/reconcile/internal/release/releasetags"
	"github.com/mesh-control/mesh/schema"
)

// diffDeclarations returns the changes and warnings of a push.
func diffDeclarations(before, after *schema.Declaration) ([]api.Change, []api.PlanWarning) {
	protections := protection.PlanWarnings(before, after)
	changes := append([]api.Change{}, compose.Diff(before, after)...)
	for i, change := range changes {
		if change.Action != "recreate" {
			continue
		}
		if next := resourceByID(after.Resources, change.Resource); vm.SameGuest(resourceByID(before.Resources, next.ID), next) {
			changes[i].Action, changes[i].Interrupts = "update", false
			before = new(*before) // the warnings must not see a replacement either
			before.Resources = slices.Clone(before.Resources)
			before.Resources[slices.IndexFunc(before.Resources, func(r schema.Resource) bool { return r.ID == next.ID })] = next
		}
	}
	return changes, slices.Concat(compose.UnseenFileChanges(before, after), compose.StopFirstWarnings(before, after), closingPortWarnings(before, after), protections)
}

// stepDownWarnings names the modules that go to a lower release tag.
func (p *Describer) stepDownWarnings(ctx context.Context, before, after *schema.Declaration) (warnings []api.PlanWarning, _ error) {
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

// DescribeIgnoredSections returns a warning if a declaration sets top-level fields that no host reads, and ""
// otherwise. Hosts report such a declaration as applied, so the warning has to come from the controller.
func DescribeIgnoredSections(d schema.Declaration) string {
	var names []string
	if len(d.Instances) > 0 {
		names = append(names, "instances")
	}
	if len(d.Daemon) > 0 && string(d.Daemon) != "null" {
		names = append(names, "daemon")
	}
	if len(d.Host.Telemetry) > 0 {
		names = append(names, "host.telemetry")
	}
	for key := range d.Host.Access {
		if key != vm.AccessAuthorities {
			names = append(names, "host.access")
			break
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "a plugin sets declaration sections that mesh-host ignores: " + strings.Join(names, ", ")
}
