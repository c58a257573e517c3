package delivery

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// generationOutcome returns the outcome of the push with the given generation number, or "" if the node's
// last report does not cover that push.
//
// A report's Outcome field normally describes generation Report.Seen. If Report.Refused is set, Outcome
// describes the refused generation instead.
func (f nodeStatus) generationOutcome(generation int64) (generationOutcome, cause string) {
	switch r := f.report; {
	case generation == 0:
	case f.cannotSave(generation):
		return api.NodeFailed, f.unsaved.Cause
	case r.Refused == generation:
		return api.NodeRefused, r.Cause
	case r.Seen == generation && r.Refused == 0 && api.ApplyFailed(r.Outcome):
		return r.Outcome, r.Cause
	case r.Applied == generation:
		return api.NodeApplied, ""
	}
	return "", ""
}

// cannotSave reports whether the host has received a generation, but cannot write it to its disk.
func (f nodeStatus) cannotSave(generation int64) bool {
	return generation > f.report.Seen && generation == f.unsaved.Generation
}

// moduleApplyState records which version of a module runs on a node, and the result of the last push for that
// module.
type moduleApplyState struct {
	running string   // digest of the manifest last applied completely
	outcome string   // result of the last push; set only if the node has not applied its changes to this module; see [api.NodeModule.Outcome]
	partial []string // IDs of resources left at the new version after a failed update
}

// moduleApplyStates returns the running version and last push result of each module on the node. These are
// per module because a push can partly succeed: when one module fails, the host still updates the others.
func (f nodeStatus) moduleApplyStates() map[string]moduleApplyState {
	outcome, _ := f.generationOutcome(f.Pushed)
	var reported map[string]string // running manifest digest by module; older hosts do not report this
	if f.report.Applied != f.Pushed {
		_ = json.Unmarshal(f.report.Inventory[schema.InventoryReleases], &reported)
	}
	running := f.Running
	if reported != nil {
		running = reported
	}
	all, ownOutcome := map[string]moduleApplyState{}, f.ownOutcomes()
	for _, module := range sortedKeyUnion(running, f.PushedModules) {
		r := moduleApplyState{running: running[module]}
		changed := r.running != f.PushedModules[module] || slices.ContainsFunc(f.Changed, func(id string) bool { return schema.ModuleOf(id) == module })
		switch {
		case f.report.Applied == f.Pushed || !changed:
		case reported != nil && r.running == f.PushedModules[module] && ownOutcome(module) == api.NodeApplied:
		case outcome == "" && api.ApplyFailed(ownOutcome(module)): // the node is still busy with another module
			r.outcome = ownOutcome(module)
		case outcome == "" || outcome == api.NodeRefused || f.cannotSave(f.Pushed):
			r.outcome = cmp.Or(outcome, api.NodePushed)
		case f.failureCausedByOtherModule(module) && (reported == nil || r.running == f.PushedModules[module]):
			r.running = f.PushedModules[module]
		default:
			r.outcome, r.partial = f.describeFailedUpdate(module, reported != nil)
		}
		all[module] = r
	}
	return all
}

// failureCausedByOtherModule reports whether the host attributes a failed push to a different module and
// reports no problem with the given module.
func (f nodeStatus) failureCausedByOtherModule(module string) bool {
	culprit := f.failures.Module()
	known := f.PushedModules[culprit] != "" || f.Running[culprit] != "" || culprit == compose.FoundationModule
	return known && culprit != module && len(f.report.Resources) > 0 && f.moduleFailureCause(module) == "" && !f.isModuleFailing(module)
}

// describeFailedUpdate returns the outcome of a module's failed update, such as "rolled-back", and the IDs of
// the resources that were left at the new version. hostRollsBackWholeModule is false if the node's host rolls
// back only individual resources.
func (f nodeStatus) describeFailedUpdate(module string, hostRollsBackWholeModule bool) (outcome string, updatedResourceIDs []string) {
	outcome = f.report.Outcome
	for _, status := range f.report.Resources {
		switch {
		case schema.ModuleOf(status.ID) != module:
		case f.failures.IsRolledBack(status.ID):
			outcome = api.NodeRolledBack
		case slices.Contains(f.Changed, status.ID) && (status.Phase == "failing" || (status.Message == "" && !status.Failing())):
			updatedResourceIDs = append(updatedResourceIDs, status.ID)
		}
	}
	// In two cases, no resource counts as updated. In the first, the host rolled back the whole module. In
	// the second, the report blames no resource for the failure. That means the host stopped early, so its
	// resource statuses may be left over from an earlier push.
	whollyRolledBack := hostRollsBackWholeModule && outcome == api.NodeRolledBack
	if whollyRolledBack || f.PushedModules[f.failures.Module()] == "" {
		updatedResourceIDs = nil
	}
	return outcome, updatedResourceIDs
}
