package host

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// Outcomes of a module or a node, as they appear in a report.
const (
	OutcomeApplied    = "applied"
	OutcomeRolledBack = "rolled-back"
	OutcomeFailed     = "failed"
	OutcomeRefused    = "refused"
)

// resourceFailure records why a resource is not in its declared state.
type resourceFailure struct {
	cause      string
	fault      schema.Fault
	rolledBack bool // the previous version is running
	secondary  bool // true if this resource failed only because another one did
	refused    bool // the resource is a grant, and its provider works but refused it
}

func (u *moduleUpdate) recordFailure(id string, f resourceFailure) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, already := u.failures[id]; !already {
		u.failures[id] = f
		u.log.Warn("resource failed", "node", u.cfg.Node, "resource", id, "generation", u.declaration.Generation,
			"error", f.cause, "output", f.fault.Output)
	}
}

func (u *moduleUpdate) lookupFailure(id string) (resourceFailure, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f, ok := u.failures[id]
	return f, ok
}

// markResourceRolledBack records that this version of resource w failed and was rolled back. The host will
// not retry it until a push changes its attemptID.
func (u *moduleUpdate) markResourceRolledBack(w DesiredResource, f resourceFailure) {
	attempt := attemptID(u.declaration, schema.ModuleOf(w.ID))
	f.rolledBack = true
	u.recordFailure(w.ID, f)
	u.node.updateState(func(s *state) {
		s.Held[w.ID] = blockedDefinition{Spec: w.Spec, Cause: f.cause, Notice: f.secondary, Attempt: attempt}
		delete(s.Unproven, w.ID)
	})
}

// allFailures returns the failures of this update, and those of earlier ones that must not be retried.
func (u *moduleUpdate) allFailures() map[string]resourceFailure {
	held := u.node.snapshotState().Held
	u.mu.Lock()
	defer u.mu.Unlock()
	failures := maps.Clone(u.failures)
	for _, w := range u.resources {
		if entry, isHeld := held[w.ID]; isHeld && entry.Spec == w.Spec && failures[w.ID].cause == "" {
			failures[w.ID] = resourceFailure{cause: entry.Cause, rolledBack: true, secondary: entry.Notice}
		}
	}
	return failures
}

// applyResult is the outcome for the node or for one module.
type applyResult struct {
	outcome, cause string
	resource       string // ID of the resource that cause is about, if any
}

// summarizeFailures returns the outcome "applied" if no resource failed, "rolled-back" if every failed resource was
// rolled back, and "failed" otherwise. The cause is the first failure in declaration order, preferably a primary one.
func summarizeFailures(d schema.Declaration, failures map[string]resourceFailure) applyResult {
	if len(failures) == 0 {
		return applyResult{outcome: OutcomeApplied}
	}
	var first, firstPrimary string
	var ids []string
	for _, r := range d.Resources {
		ids = append(ids, r.ID)
	}
	outcome := OutcomeApplied
	for _, id := range append(ids, slices.Sorted(maps.Keys(failures))...) { // include undeclared resources, whose removal may have failed
		f, failed := failures[id]
		if !failed {
			continue
		}
		first = cmp.Or(first, id)
		if !f.secondary {
			firstPrimary = cmp.Or(firstPrimary, id)
		}
		if !f.rolledBack {
			outcome = OutcomeFailed
		} else if outcome == OutcomeApplied {
			outcome = OutcomeRolledBack
		}
	}
	id := cmp.Or(firstPrimary, first)
	return applyResult{outcome: outcome, cause: id + ": " + failures[id].cause, resource: id}
}

// moduleOutcome returns the report's entry for a module with the given failures.
func moduleOutcome(d schema.Declaration, failures map[string]resourceFailure) schema.ModuleStatus {
	failures = maps.Clone(failures)
	refused := extractRefusedGrants(failures)
	result := summarizeFailures(d, failures)
	return schema.ModuleStatus{Outcome: result.outcome, Cause: result.cause, Fault: failures[result.resource].fault, RefusedGrants: refused}
}

// readiness returns the result for each resource, for the modules that depend on one.
func (u *moduleUpdate) readiness() map[string]runner.Readiness {
	all := map[string]runner.Readiness{}
	for _, w := range u.resources {
		all[w.ID] = u.readinessOf(w.ID)
	}
	return all
}

func (u *moduleUpdate) readinessOf(id string) runner.Readiness {
	f, failed := u.lookupFailure(id)
	return runner.Readiness{Failure: f.cause, Unusable: failed && !f.rolledBack && !u.hasWorkingVersion(id)}
}

// announce passes a resource's result to the modules that wait for it. If a rollback follows, they wait for its end instead.
func (u *moduleUpdate) announce(id string) {
	if u.reason.Load() == nil && !u.restoring {
		u.turn.SetReady(map[string]runner.Readiness{id: u.readinessOf(id)})
	}
}

// hasOutcome reports whether an earlier turn has ended an attempt at the module's part.
func (u *moduleUpdate) hasOutcome() bool {
	u.node.mu.Lock()
	defer u.node.mu.Unlock()
	return u.node.state.hasOutcome(u.module)
}
