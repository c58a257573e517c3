package builds

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// checkModules makes findings of modules that cannot be built as they stand.
func (b *Builds) checkModules(ctx context.Context, q inventory.Queryer) ([]api.Finding, error) {
	modules, err := b.Statuses(ctx, q)
	if err != nil {
		return nil, err
	}
	var findings []api.Finding
	find := func(state string, m api.ModuleStatus, message, fix string) {
		findings = append(findings, api.Finding{
			Check: "module." + state, Severity: extension.SeverityWarning, Message: "module " + m.Module + ": " + message, Fix: fix,
		})
	}
	for _, m := range modules {
		switch {
		case m.State == catalogue.StateRemoved:
			if len(m.Nodes) > 0 { // else nobody misses it
				find(m.State, m, "gone from its repository, and assigned to "+strings.Join(m.Nodes, ", "), "mesh why "+m.Module)
			}
		case m.State == catalogue.StateInvalid:
			find(m.State, m, m.Error, reasons.Sources.Helps(m.State))
		case m.Error != "":
			find(catalogue.StateConflict, m, m.Error, reasons.Sources.Helps(catalogue.StateConflict))
		case m.State == catalogue.StateFailed:
			find(m.State, m, m.Reasons[len(m.Reasons)-1].Message, "mesh why "+m.Module)
		}
	}
	return findings, nil
}

// checkBuilders makes findings of builders that were issued and are not there.
func (b *Builds) checkBuilders(ctx context.Context, q inventory.Queryer) ([]api.Finding, error) {
	builders, err := b.Builders(ctx, q)
	if err != nil {
		return nil, err
	}
	assigned, err := inventory.Assignments(ctx, q)
	if err != nil {
		return nil, err
	}
	cordoned, err := inventory.Cordoned(ctx, q)
	if err != nil {
		return nil, err
	}
	on := map[string]bool{}
	for _, a := range assigned {
		on[a.Node] = on[a.Node] || a.Module == builderModule
	}
	var findings []api.Finding
	for _, builder := range builders {
		if builder.Outdated && on[builder.Node] {
			findings = append(findings, api.Finding{
				Check: "builder.outdated", Severity: extension.SeverityInfo, Fix: upgradeBuilders(builder.Node),
				Message: "the builder of " + builder.Node + " is outdated: no build can use registry logins, mirrors, build secrets or newer module.json fields",
			})
		}
		if builder.Connected {
			continue
		}
		message, fix := "its module is assigned there and does not reach the broker", "mesh node show "+builder.Node
		switch {
		case on[builder.Node]:
		case slices.Contains(cordoned, builder.Node):
			message, fix = "its node is cordoned, and its module is not assigned there", "mesh node uncordon "+builder.Node+", which also brings back what was drained from it"
		default:
			message, fix = "its module is not assigned there", "mesh assign "+builderModule+" --node "+builder.Node+", then mesh push "+builder.Node
		}
		findings = append(findings, api.Finding{
			Check: "builder.away", Severity: extension.SeverityWarning, Message: "the builder of " + builder.Node + " takes no work: " + message, Fix: fix,
		})
	}
	return findings, nil
}
