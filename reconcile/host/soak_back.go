package host

import (
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/schema"
)

// The previous version serves again for minCheck before it counts as better, or for up to maxCheck if it has few requests.
const (
	minCheck         = 3 * time.Second
	maxCheck         = 7 * time.Second
	minCheckRequests = 3
)

// tryPreviousVersion gives the visitors' requests to the previous version, and returns to the new one if that is no better. It reports
// whether the soak has ended.
func (s *soak) tryPreviousVersion(ctx context.Context) (ended bool) {
	s.trial.Result.Verdict = errorrate.Worse
	if s.trial.Previous == nil {
		s.decide()
		return true
	}
	bothRun := len(s.trial.Before) > 0 && !slices.ContainsFunc(s.trial.Before, isStopped)
	if !bothRun {
		s.tryByRestart(ctx)
		return true
	}
	ended = true
	s.whileLocked(ctx, func() { ended = s.tryBySwitch(ctx) })
	return ended
}

func isStopped(b control.Backend) bool { return !isServing(b) }

// whileLocked calls change between the turns of the module's runner, unless a newer declaration has ended the trial.
func (s *soak) whileLocked(ctx context.Context, change func()) {
	unlock, err := s.runners.Lock(ctx, s.module)
	if err != nil {
		return
	}
	defer unlock()
	if s.isCurrent() {
		change()
	}
}

// tryBySwitch is for a previous version whose containers still run. It reports whether the soak has ended.
func (s *soak) tryBySwitch(ctx context.Context) (ended bool) {
	next := s.releases.get(s.module)
	s.switchBack(ctx)
	if !s.previousFailsToo(ctx) {
		s.restorePrevious(s.describeErrors())
		s.decide()
		return true
	}
	s.switchBackends(ctx, s.trial.Before, s.backends)
	s.logReleaseError(s.releases.replace(s.module, next))
	s.noteReturn()
	s.save(trialSoaking)
	return false
}

// tryByRestart has the runner start the previous version. If that is no better, the runner applies the new one again.
func (s *soak) tryByRestart(ctx context.Context) {
	s.rollBack(ctx, s.describeErrors())
	for s.isCurrent() && !s.hasOutcome() {
		if !backoff.Sleep(ctx, soakInterval) {
			return
		}
	}
	if !s.previousFailsToo(ctx) {
		s.decide()
		return
	}
	s.noteReturn()
	s.trial.Before = s.previousBackends()
	s.save(trialAsking)
	s.renew(func(st *state) { delete(st.RolledBack, s.module) })
}

// previousBackends returns the backends of the previous version once it serves again, possibly from new containers.
func (s *soak) previousBackends() []control.Backend {
	return slices.DeleteFunc(s.routes.servingBackends(s.module), func(b control.Backend) bool { return !hasBackend(s.trial.Before, b.ID) })
}

func hasBackend(backends []control.Backend, id string) bool {
	return slices.ContainsFunc(backends, func(b control.Backend) bool { return b.ID == id })
}

func (s *soak) hasOutcome() bool { return s.node.snapshotState().Modules[s.module].Outcome != "" }

func (s *soak) noteReturn() {
	s.log.Warn("returning to the new version, because the previous one fails too", "module", s.module)
	s.trial.WentBack = true
	s.trial.Discarded = time.Now()
	s.trial.Result.Verdict = errorrate.Shared
}

// previousFailsToo watches the previous version's requests from now on.
func (s *soak) previousFailsToo(ctx context.Context) bool {
	backends := s.previousBackends()
	before := s.routes.readHistory(ctx, backends...).Total
	started := time.Now()
	for s.isCurrent() && backoff.Sleep(ctx, soakInterval) {
		seen := s.routes.readHistory(ctx, backends...).Total.Minus(before)
		if errorrate.FailsToo(seen, s.trial.Result.Seen) {
			s.trial.Result.Previous = seen
			return true
		}
		if elapsed := time.Since(started); elapsed > maxCheck || (elapsed > minCheck && seen.Requests >= minCheckRequests) {
			break
		}
	}
	return false
}

// switchBackends moves the requests from one version's containers to the other's, without waiting for those in progress.
func (s *soak) switchBackends(ctx context.Context, from, to []control.Backend) {
	defer s.routes.monitorsDue.add(s.module)
	for _, b := range to {
		s.logIngressError(b.ID, s.ingressClient().Switch(ctx, b))
	}
	for _, b := range from {
		if other := findCounterpart(to, b); other.ID != "" && other.ID != b.ID { // b is another copy, or has another name
			s.logIngressError(b.ID, s.ingressClient().Switch(ctx, control.Backend{ID: b.ID, CopyOf: b.CopyOf, Routes: b.Routes, Held: true}))
		}
	}
}

func (s *soak) describeErrors() rollbackReason {
	reason := rollbackReason{Resource: s.module, Cause: s.trial.Result.DescribeVerdict(), Fault: schema.Fault{Reason: schema.FaultServerErrors}}
	for _, r := range resourcesOf(s.node.currentDeclaration().Resources, s.module) {
		if len(r.Routes) > 0 && reason.Resource == s.module {
			reason.Resource = r.ID
		}
	}
	return reason
}

// reject ends the soak with a rollback.
func (s *soak) reject(ctx context.Context, reason rollbackReason) {
	s.rollBack(ctx, reason)
	s.decide()
}

func (s *soak) rollBack(ctx context.Context, reason rollbackReason) {
	s.whileLocked(ctx, func() {
		s.switchBack(ctx)
		s.restorePrevious(reason)
	})
}

// switchBack makes the previous version the last working one, and gives the requests to those of its containers that still run.
func (s *soak) switchBack(ctx context.Context) {
	s.save(trialChecking)
	s.logReleaseError(s.releases.replace(s.module, s.trial.Previous))
	s.switchBackends(ctx, s.backends, slices.DeleteFunc(slices.Clone(s.trial.Before), isStopped))
}

// restorePrevious has the runner remove the new version, and restore the rest of the previous one.
func (s *soak) restorePrevious(reason rollbackReason) {
	s.log.Warn("rolling back", "module", s.module, "resource", reason.Resource, "cause", reason.Cause)
	reason.Attempt = s.trial.Attempt
	s.renew(func(st *state) { st.RolledBack[s.module] = reason })
}

// renew changes the version that the module should run, and discards its outcome.
func (s *soak) renew(modify func(*state)) {
	s.node.updateState(func(st *state) {
		if st.Trials[s.module].Attempt != s.trial.Attempt {
			return
		}
		modify(st)
		delete(st.Modules, s.module)
		s.node.modules.get(s.module).renew()
		s.runners.Renew(s.module)
	})
}

func (s *soak) logReleaseError(err error) {
	if err != nil {
		s.log.Error("failed to save the module's last working version", "module", s.module, "error", err)
	}
}
