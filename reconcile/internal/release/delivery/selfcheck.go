package delivery

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/network/lostaddress"
	"github.com/mesh-control/mesh/internal/protocol/connlimits"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/effects"
	"github.com/mesh-control/mesh/schema"
)

func (d *Delivery) selfCheck(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	all, err := readNodeStatuses(ctx, c.Store, nil)
	if err != nil {
		return nil, err
	}
	findings, err := findCiphertext(ctx, c.Store, all)
	if err != nil {
		return nil, err
	}
	for _, f := range all {
		for _, b := range f.Blocked {
			findings = append(findings, api.Finding{
				Check: "delivery.blocked", Severity: extension.SeverityWarning, Fix: b.Remedy,
				Message: f.Name + ": module " + b.Module + " is blocked (" + b.Reason + "): " + b.Message,
			})
		}
		if f.HostOutdated {
			refusal := compose.HostOutdatedError(f.Name)
			findings = append(findings, api.Finding{Check: "node.outdated", Severity: extension.SeverityWarning, Message: refusal.Message, Fix: refusal.Remedy})
		}
		if f.suspended != "" {
			findings = append(findings, api.Finding{
				Check: "delivery.suspended", Severity: extension.SeverityInfo, Message: "node " + f.Name + " is " + f.suspended, Fix: "mesh node resume " + f.Name,
			})
		}
		if skew := f.describeClockSkew(); f.hasReport && skew != "" {
			findings = append(findings, api.Finding{
				Check: "node.clock", Severity: extension.SeverityWarning, Message: "node " + f.Name + ": " + skew, Fix: reasons.Nodes.Remedy(ClockSkew),
			})
		}
		if ignored := effects.DescribeIgnoredSections(f.PushedSections); ignored != "" {
			findings = append(findings, api.Finding{
				Check: "delivery.ignored", Severity: extension.SeverityWarning, Message: "node " + f.Name + ": " + ignored,
				Fix: reasons.Nodes.Remedy(effects.SectionIgnored),
			})
		}
		findings = append(findings, f.pressureFindings()...)
		findings = append(findings, f.connectionFindings()...)
		findings = append(findings, f.addressFindings()...)
		state := f.overallState(c.Clock.Now())
		switch state {
		case api.NodeCloned:
			findings = append(findings, api.Finding{
				Check: "node.cloned", Event: "node.cloned", Severity: extension.SeverityError, Message: f.duplicateNodeIdentityMessage(), Fix: f.remedyForClonedNode(),
			})
		case api.NodeSilent, api.NodeNeverHeard:
			silent := api.Finding{
				Check: "delivery.silent", Severity: extension.SeverityWarning, Message: "node " + f.Name + " does not report",
				Fix: reasons.Nodes.Remedy(Silent),
			}
			if state == api.NodeSilent {
				silent.Event = "node.silent"
			}
			findings = append(findings, silent)
		case api.NodeFailed, api.NodeRefused, api.NodeRolledBack:
			fix := "mesh node show " + f.Name
			if module := f.node.Failures().Module(); f.PushedModules[module] != "" && !f.node.CannotSave(f.Pushed) {
				fix = "mesh why " + module + " " + f.Name
			}
			outcome, cause := f.node.PushOutcome(f.Pushed)
			findings = append(findings, api.Finding{
				Check: "delivery.outcome", Event: "release.failed", Severity: extension.SeverityError, Fix: fix,
				Message: "node " + f.Name + ": last apply " + outcome + ": " + cause,
			})
		default:
			findings = append(findings, f.failingResourceFindings()...)
		}
	}
	return findings, nil
}

// failingResourceFindings returns a finding for each applied resource that is now failing.
func (f nodeStatus) failingResourceFindings() []api.Finding {
	var findings []api.Finding
	for _, resource := range f.report.Resources {
		if !resource.Failing() {
			continue
		}
		findings = append(findings, api.Finding{
			Check: "delivery.failing", Event: "module.failing", Severity: extension.SeverityError, Fix: "mesh node show " + f.Name,
			Message: "node " + f.Name + ": " + resource.ID + " is failing: " + resource.Message,
		})
	}
	return findings
}

// addressFindings reports a first node whose machine has another address than the mesh uses.
func (f nodeStatus) addressFindings() []api.Finding {
	if f.report.Inventory[lostaddress.InventoryKey] == nil {
		return nil
	}
	return []api.Finding{{
		Check: "node.address", Severity: extension.SeverityError, Fix: "on " + f.Name + ", run: mesh-genesis repair --dir DIR",
		Message: "node " + f.Name + " has lost its address " + f.Address + ", so other machines cannot reach its servers",
	}}
}

// connectionFindings names the modules whose databases on the node are at or near their connection limit.
func (f nodeStatus) connectionFindings() (findings []api.Finding) {
	var byProvider map[string][]connlimits.Database
	if json.Unmarshal(f.report.Inventory[connlimits.InventoryKey], &byProvider) != nil {
		return nil
	}
	for _, provider := range slices.Sorted(maps.Keys(byProvider)) {
		for _, d := range byProvider[provider] {
			message := fmt.Sprintf("%s uses %d of the %d connections that its database %s may have on %s@%s",
				d.Module, d.Used, d.Limit, d.Name, provider, f.Name)
			setting := "database_connections"
			if d.Lowered {
				message, setting = message+", which is nearly full", "max_connections"
			}
			findings = append(findings, api.Finding{
				Check: "databases.connections", Severity: extension.SeverityWarning, Message: message,
				Fix: fmt.Sprintf("fix the leak or shrink the pool, and run mesh restart %s; or allow more: %s --set %s=N", d.Module, hint.Apply(provider), setting),
			})
		}
	}
	return findings
}

// findCiphertext returns a finding for each module that runs with ciphertext. Declarations are large, so it reads only one for
// each pushed manifest.
func findCiphertext(ctx context.Context, q inventory.Queryer, statuses []nodeStatus) (findings []api.Finding, _ error) {
	nodeByManifest := map[string]string{}
	for _, status := range statuses {
		for _, digest := range status.PushedModules {
			nodeByManifest[digest] = status.Name
		}
	}
	nodes := slices.Compact(slices.Sorted(maps.Values(nodeByManifest)))
	pushed, err := ReadPushedBriefly(ctx, q, nodes)
	if err != nil {
		return nil, err
	}
	reported := map[string]bool{}
	for _, node := range nodes {
		for _, module := range effects.ModulesWithCiphertext(&schema.Declaration{Resources: pushed[node].Resources()}) {
			if reported[module] {
				continue
			}
			reported[module] = true
			warning := effects.CiphertextWarning(module, node)
			findings = append(findings, api.Finding{
				Check: "delivery.ciphertext", Severity: extension.SeverityWarning, Message: warning.Message, Fix: warning.Remedy,
			})
		}
	}
	return findings, nil
}
