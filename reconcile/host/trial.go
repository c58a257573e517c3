package host

import (
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/host/internal/ask"
	"github.com/mesh-control/mesh/schema"
)

// trial is the comparison of a module's new version with its previous one. It is saved, so that it outlasts a restart of the host.
type trial struct {
	schema.Trial
	Attempt string     `json:"attempt"` // see attemptID; a change ends the trial
	Phase   trialPhase `json:"phase"`
	Started time.Time  `json:"started"`
	// Previous is the version to return to, and Before has the backends that it had. Both are empty in a first release.
	Previous *lastGoodRelease  `json:"previous,omitempty"`
	Before   []control.Backend `json:"before,omitempty"`
	// Answers has those of the containers that were stopped before their successors started, by container.
	Answers map[string]ask.Answers `json:"answers,omitempty"`

	Switched time.Time `json:"switched,omitzero"`
	// Discarded is the time before which the failures have another cause.
	Discarded time.Time `json:"discarded,omitzero"`
	// WentBack is set once the previous version has served again, and was no better.
	WentBack bool             `json:"wentBack,omitempty"`
	Result   errorrate.Status `json:"result,omitzero"`
}

type trialPhase string

// The phases of a trial. The module's runner acts in trialAsking and trialDecided, and a [soak] in between.
const (
	trialAsking   trialPhase = "asking"   // the new version has not been applied
	trialSoaking  trialPhase = "soaking"  // it serves, and the previous containers that can run beside it still do
	trialChecking trialPhase = "checking" // it is worse, and the previous version serves again
	trialDecided  trialPhase = "decided"  // the other version has yet to be removed
	trialEnded    trialPhase = "ended"
)

// keepsBothVersions reports whether the module's runner must leave the other version's containers and files alone.
func (t trial) keepsBothVersions() bool { return t.Phase == trialSoaking || t.Phase == trialChecking }

func (t trial) status() errorrate.Status {
	status := t.Result
	status.Generation = t.Generation
	status.Soaking = t.Phase != trialEnded && !t.Switched.IsZero()
	return status
}

func (n *nodeState) trialOf(module string) trial {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.Trials[module]
}

// updateTrial changes a trial, unless a newer declaration has ended it.
func (n *nodeState) updateTrial(module, attempt string, modify func(*trial)) {
	n.updateState(func(s *state) {
		if t := s.Trials[module]; t.Attempt == attempt {
			modify(&t)
			s.Trials[module] = t
		}
	})
}

// endTrial ends a module's trial with the outcome of a turn that has acted in the given phase. A version that failed before it served has
// no soak, and is asked again if the host tries it again. The caller holds n.mu.
func (n *nodeState) endTrial(module string, acted trialPhase, outcome string) {
	t := n.state.Trials[module]
	failedToReturn := acted == trialAsking && t.Phase == trialAsking && t.WentBack && outcome != OutcomeApplied
	if (acted == trialDecided && t.Phase == trialDecided) || failedToReturn {
		n.state.Trials[module] = trial{Trial: t.Trial, Attempt: t.Attempt, Phase: trialEnded, Result: t.Result}
		trySignal(n.resultDue)
	}
}

// beginTrial starts the comparison that the declaration asks for, if the update changes a container with routes.
func (u *moduleUpdate) beginTrial() {
	rule, isAsked := u.declaration.Trials[u.module]
	isRepeated := u.trial.Phase != "" && rule.Generation <= u.trial.Generation
	if !isAsked || isRepeated || u.restoring || !slices.ContainsFunc(u.resources, u.isNewWithRoutes) {
		return
	}
	t := trial{Trial: rule, Attempt: attemptID(u.declaration, u.module), Phase: trialAsking, Started: time.Now()}
	if u.release != nil {
		t.Previous = u.release
		t.Before = u.routes.changedBackends(u.module, u.release, newLastGoodRelease("", u.resources))
	}
	u.trial = t
	u.node.updateState(func(s *state) {
		if u.node.isCurrent(u.turn) {
			s.Trials[u.module] = t
		}
	})
}

func (u *moduleUpdate) isNewWithRoutes(w DesiredResource) bool {
	return len(routePorts(w.Routes)) > 0 && u.release.findResource(w.ID).Spec != w.Spec
}

// startSoak ends the asking once the new version has been applied. A later replica that has had no visitor needs no soak.
func (u *moduleUpdate) startSoak(ctx context.Context) {
	if u.trial.Phase != trialAsking || u.anyStepFailed() {
		return
	}
	u.trial.Phase = trialSoaking
	backends := slices.Concat(u.trial.Before, u.routes.servingBackends(u.module))
	if u.trial.AsksOnly || (u.trial.Seconds == 0 && !u.routes.hasVisitors(ctx, backends)) {
		u.trial.Phase = trialDecided
	}
	u.node.updateTrial(u.module, u.trial.Attempt, func(t *trial) {
		t.Phase = u.trial.Phase
		t.Switched = time.Now()
		t.Answers = nil
	})
	trySignal(u.soaksDue)
}
