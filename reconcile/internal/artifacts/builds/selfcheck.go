package builds

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// checkModules reports the modules that cannot be built, and those with old images.
func (b *Builds) checkModules(ctx context.Context, q inventory.Queryer) ([]api.Finding, error) {
	modules, err := b.Statuses(ctx, q)
	if err != nil {
		return nil, err
	}
	old, err := findOldImages(ctx, q, modules)
	if err != nil {
		return nil, err
	}
	return append(findUnbuildableModules(modules), old...), nil
}

func findUnbuildableModules(modules []api.ModuleStatus) []api.Finding {
	var findings []api.Finding
	warn := func(state string, m api.ModuleStatus, message, fix string) {
		finding := api.Finding{Check: "module." + state, Severity: extension.SeverityWarning, Message: "module " + m.Module + ": " + message, Fix: fix}
		if state == catalogue.StateInvalid || state == catalogue.StateFailed {
			finding.Event = "build.failed"
		}
		findings = append(findings, finding)
	}
	for _, m := range modules {
		switch {
		case m.State == catalogue.StateRemoved:
			if len(m.Nodes) > 0 { // a removed module is a problem only if it is still assigned
				warn(m.State, m, "removed from its repository but still assigned to "+strings.Join(m.Nodes, ", "), "mesh why "+m.Module)
			}
		case m.State == catalogue.StateInvalid:
			warn(m.State, m, m.Error, reasons.Sources.Remedy(m.State))
		case m.Error != "":
			warn(catalogue.StateConflict, m, m.Error, reasons.ConflictRemedy(m.Module, upload.ModuleOf(m.Repository) == m.Module, m.Rivals))
		case m.State == catalogue.StateFailed:
			warn(m.State, m, m.Reasons[len(m.Reasons)-1].Message, "mesh why "+m.Module)
		}
	}
	return findings
}

// checkBuilders returns findings for builders that are outdated or disconnected.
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
	hasBuilder := map[string]bool{}
	for _, a := range assigned {
		hasBuilder[a.Node] = hasBuilder[a.Node] || a.Module == builderModule
	}
	var findings []api.Finding
	for _, builder := range builders {
		if builder.Outdated && hasBuilder[builder.Node] {
			findings = append(findings, api.Finding{
				Check: "builder.outdated", Severity: extension.SeverityWarning, Fix: compose.UpgradeCommands(builderModule, builder.Node),
				Message: describeOutdatedBuilder(builder.Node),
			})
		}
		if builder.Connected {
			continue
		}
		message, fix := "the builder module is assigned but cannot reach the broker", "mesh node show "+builder.Node
		switch {
		case hasBuilder[builder.Node]:
		case slices.Contains(cordoned, builder.Node):
			message = "the node is cordoned and the builder module is not assigned to it"
			fix = "mesh node uncordon " + builder.Node + ", which also restores its drained modules"
		default:
			message = "the builder module is not assigned to the node"
			fix = "mesh assign " + builderModule + " --node " + builder.Node + ", then " + hint.Apply(builderModule)
		}
		findings = append(findings, api.Finding{
			Check: "builder.away", Severity: extension.SeverityWarning, Fix: fix,
			Message: "the builder of " + builder.Node + " is not connected: " + message,
		})
	}
	return findings, nil
}
