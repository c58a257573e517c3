package delivery

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/effects"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// Reason codes for a node that is behind or needs attention.
const (
	NeverPushed        = "NeverPushed"
	DeclarationChanged = "DeclarationChanged"
	NotApplied         = "NotApplied"
	Silent             = "Silent"
	NeverHeard         = "NeverHeard"
	Cloned             = "Cloned"
	ClockSkew          = "ClockSkew"
	Suspended          = "Suspended"
	Cordoned           = "Cordoned"     // informational; does not mean that the node needs a push
	PlainNetwork       = "PlainNetwork" // informational; does not make the node behind
)

// Reason codes for a module that is held back, which clients handle.
const (
	RolledBack      = plan.RolledBack
	NewerThanBackup = plan.NewerThanBackup
)

// maxSkew is the tolerated difference between a node's clock and the controller's.
const maxSkew = 30 * time.Second

// minSkewDuration is how long a clock must seem behind by the same amount. Skew is measured by comparing a report's timestamp with its
// arrival time, so a delayed report looks like a slow clock. A delay varies between reports, and a clock's offset does not.
const minSkewDuration = time.Minute

// describeClockSkew describes the node's clock offset at its last report, or returns "" if it is within
// maxSkew.
func (f nodeStatus) describeClockSkew() string {
	off := f.report.Agent.Clock.Sub(f.received).Round(time.Second)
	switch {
	case off > maxSkew:
		return fmt.Sprintf("its clock is %s ahead of the mesh's", off)
	case off < -maxSkew && f.received.Sub(timeOrZero(f.ClockOffsetSince)) >= minSkewDuration:
		return fmt.Sprintf("its clock is %s behind the mesh's", -off)
	}
	return ""
}

func (f nodeStatus) hasAppliedLastPush() bool { return f.hasReport && f.report.Applied == f.Pushed }

// isBehind reports whether behindReasons has any.
func (f nodeStatus) isBehind() bool {
	changed := f.Hash != "" && (f.Pushed == 0 || f.Hash != f.PushedHash)
	return changed || (f.Pushed > 0 && !f.hasAppliedLastPush())
}

// behindReasons explains why a node is behind: its declaration has changed since the last push, or the last
// push is not applied.
func (f nodeStatus) behindReasons() []api.Reason {
	var reasons []api.Reason
	switch {
	case f.Hash == "":
	case f.Pushed == 0:
		reasons = append(reasons, api.Reason{Code: NeverPushed, Message: "no declaration has been pushed to this node yet"})
	case f.PushedHash == "":
		reasons = append(reasons, api.Reason{Code: DeclarationChanged, Message: "the mesh was recovered from a backup since the last push"})
	case f.Hash != f.PushedHash:
		reasons = append(reasons, api.Reason{Code: DeclarationChanged, Message: f.describeUnpushedChanges()})
	}
	if f.Pushed > 0 && !f.hasAppliedLastPush() {
		message := "generation " + strconv.FormatInt(f.Pushed, 10) + " was pushed"
		if f.PushedBy != "" {
			message += " by " + f.PushedBy
		}
		if f.PushedAt != nil {
			message += " at " + f.PushedAt.UTC().Format(time.RFC3339)
		}
		reasons = append(reasons, api.Reason{Code: NotApplied, Message: message + " and is not applied"})
	}
	return reasons
}

// describeUnpushedChanges summarises the module changes since the last push.
func (f nodeStatus) describeUnpushedChanges() string {
	var parts []string
	add := func(module, change string) {
		if slices.ContainsFunc(f.Blocked, func(b api.Blocked) bool { return b.Module == module }) {
			change += " (held back)"
		}
		parts = append(parts, change)
	}
	for _, change := range diffModules(f.PushedModules, f.Composed) {
		switch {
		case change.From == "":
			add(change.Module, change.Module+" was assigned")
		case change.To == "":
			add(change.Module, change.Module+" was unassigned")
		default:
			add(change.Module, change.String())
		}
	}
	for _, module := range f.Reconfigured {
		add(module, "the configuration of "+module+" changed")
	}
	if len(parts) == 0 {
		return "its configuration changed since the last push"
	}
	return strings.Join(parts, ", ")
}

func sortedKeyUnion(a, b map[string]string) []string {
	both := map[string]string{}
	maps.Copy(both, a)
	maps.Copy(both, b)
	return slices.Sorted(maps.Keys(both))
}

// overallState summarises the node's status as a value of [api.Node.State]. If several states apply, the
// first case below wins.
func (f nodeStatus) overallState(now time.Time) string {
	outcome, _ := f.node.PushOutcome(f.Pushed)
	switch {
	case f.Clones != nil:
		return api.NodeCloned
	case !f.hasReport:
		return api.NodeNeverHeard
	case now.Sub(f.received) > api.SilentAfter:
		return api.NodeSilent
	case api.ApplyFailed(outcome):
		return outcome
	case f.suspended != "":
		return api.NodeSuspended
	case f.Hash != "" && f.Hash != f.PushedHash:
		return api.NodeBehind
	case f.report.Applied != f.Pushed:
		return api.NodePushed
	}
	return api.NodeApplied
}

// toAPINode converts the status to its API representation.
func (f nodeStatus) toAPINode(now time.Time) api.Node {
	node := api.Node{
		Name: f.Name, Address: f.Address, State: f.overallState(now), Reasons: f.behindReasons(), Labels: f.Labels,
		PublicAddress: f.PublicAddress, Remote: f.Remote,
		Capabilities: f.Capabilities, DeclaredAt: timeOrZero(f.ComposedAt), Pushed: f.Pushed, PushedAt: timeOrZero(f.PushedAt), AppliedAt: timeOrZero(f.AppliedAt),
		Suspended: f.suspended, Cordoned: inventory.FormatRestriction("cordoned", f.CordonedBy, timeOrZero(f.CordonedAt), f.CordonedReason),
	}
	if node.Cordoned != "" {
		node.Reasons = append(node.Reasons, api.Reason{Code: Cordoned, Message: node.Cordoned})
	}
	if f.suspended != "" {
		node.Reasons = append(node.Reasons, api.Reason{Code: Suspended, Message: f.suspended})
	}
	node.Clones = f.Clones
	for _, resource := range f.report.Resources {
		if resource.Drift != "" {
			node.Drift = append(node.Drift, resource.ID+": "+resource.Drift)
		}
	}
	switch node.State {
	case api.NodeCloned:
		node.Reasons = append([]api.Reason{{Code: Cloned, Message: f.duplicateNodeIdentityMessage() + "; " + f.remedyForClonedNode()}}, node.Reasons...)
	case api.NodeNeverHeard:
		node.Reasons = append(node.Reasons, api.Reason{Code: NeverHeard, Message: "its host has never reported"})
	case api.NodeSilent:
		node.Reasons = append(node.Reasons, api.Reason{Code: Silent, Message: "last report at " + f.received.UTC().Format(time.RFC3339)})
	}
	if skew := f.describeClockSkew(); f.hasReport && skew != "" {
		node.Reasons = append(node.Reasons, api.Reason{Code: ClockSkew, Message: skew})
	}
	if ignored := effects.DescribeIgnoredSections(f.PushedSections); ignored != "" {
		node.Reasons = append(node.Reasons, api.Reason{Code: effects.SectionIgnored, Message: ignored})
	}
	if f.HostOutdated {
		refusal := compose.HostOutdatedError(f.Name)
		node.Reasons = append(node.Reasons, api.Reason{Code: refusal.Reason, Message: refusal.Message + "; run " + refusal.Remedy})
	}
	if f.LacksTunnel && f.hasReport {
		node.Reasons = append(node.Reasons, api.Reason{
			Code: PlainNetwork, Message: "the node cannot create a tunnel, so its private network traffic is not encrypted",
		})
	}
	if f.hasReport {
		node.Applied, node.LastReport, node.Outcome, node.Cause = f.report.Applied, f.received, f.report.Outcome, f.report.Cause
		node.FailedResource = f.node.Failures().Resource
		if outcome, cause := f.node.PushOutcome(f.Pushed); (outcome == "" && f.Pushed > 0) || f.node.CannotSave(f.Pushed) {
			node.Outcome, node.Cause, node.FailedResource = outcome, cause, "" // the report's own outcome is of an earlier push
		}
		node.Host = f.report.Agent.Version
	}
	node.Modules = f.moduleStatuses()
	return node
}

func (f nodeStatus) duplicateNodeIdentityMessage() string {
	return "several machines report as " + f.Name + ": " + inventory.DescribeMachines(f.Clones)
}

// remedyForClonedNode tells the operator what to do when several machines report as this node.
func (f nodeStatus) remedyForClonedNode() string {
	return strings.ReplaceAll(reasons.Nodes.Remedy(Cloned), "NODE", f.Name)
}

// moduleStatuses returns, for each module, the version running on the node and the desired version.
func (f nodeStatus) moduleStatuses() []api.NodeModule {
	blocked := map[string][]api.Blocked{}
	for _, b := range f.Blocked {
		blocked[b.Module] = append(blocked[b.Module], b)
	}
	running := f.runningManifests()
	names := sortedKeyUnion(running, f.Composed)
	for name := range blocked {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	errorRates := errorrate.ReportOf(f.report)
	out := slices.Grow([]api.NodeModule(nil), len(names))
	for _, name := range names {
		module := api.NodeModule{
			Module: name, Running: running[name], Told: f.PushedModules[name], Declared: f.Composed[name],
			Blocked: blocked[name], Cause: f.node.FailureCause(name),
		}
		if !f.node.HasAppliedLastPush() {
			module.Outcome = f.unappliedOutcome(name)
			module.Partial = f.node.Partial(name)
		}
		if module.Outcome == api.NodePushed || module.Outcome == api.NodeRefused {
			module.Cause = "" // the reported failure predates the last push
		} else if module.Outcome != "" && f.node.CannotSave(f.Pushed) {
			module.Cause = f.report.Unsaved().Cause
		}
		if pin, ok := f.Pins[name]; ok {
			module.Pin = &pin
		}
		if outage := errorRates[name].Outage; outage.MostFail() && module.Cause == "" {
			module.Cause = fmt.Sprintf("%d of %d requests have failed, for more than a minute", outage.Failed(), outage.Requests)
		}
		switch {
		case f.isModuleFailing(name), errorRates[name].Outage.MostFail():
			module.State = api.NodeModuleFailing
		case len(module.Blocked) > 0:
			module.State = api.NodeModuleBlocked
		case module.Running == "":
			module.State = api.NodeModulePending
		case module.Running != module.Declared || module.Outcome != "" || slices.Contains(f.Reconfigured, name):
			module.State = api.NodeModuleBehind
		default:
			module.State = api.NodeModuleRunning
		}
		out = append(out, module)
	}
	return out
}

// runningManifests returns the digest of each module's manifest that the node has last applied completely.
func (f nodeStatus) runningManifests() map[string]string {
	if f.node.HasAppliedLastPush() {
		return f.PushedModules
	}
	running := map[string]string{}
	for _, module := range f.node.KnownModules() {
		if manifest := f.node.Running(module).Reported; manifest != "" {
			running[module] = manifest
		}
	}
	return running
}

// unappliedOutcome returns [api.NodeModule.Outcome].
func (f nodeStatus) unappliedOutcome(module string) string {
	switch r := f.node.Running(module); {
	case !r.Unapplied && r.Reported == f.node.Manifest(module), !f.node.Has(module) && r.Reported == "":
		return ""
	case api.ApplyFailed(r.Outcome):
		return r.Outcome
	}
	return api.NodePushed
}

func (f nodeStatus) isModuleFailing(module string) bool {
	for _, resource := range f.report.Resources {
		// Ignore rolled-back files and archives: hosts report them as failed, although the restored version
		// works.
		restored := f.node.Failures().IsRolledBack(resource.ID) && resource.Type != schema.TypeContainer && resource.Type != schema.TypeService
		if schema.ModuleOf(resource.ID) == module && resource.Failing() && !restored {
			return true
		}
	}
	return false
}
