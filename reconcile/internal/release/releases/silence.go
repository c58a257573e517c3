package releases

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/schema"
)

// outageGrace is how long a step waits for an unreachable node when the fault may be the control plane's.
const outageGrace = 2 * time.Minute

// silence is what a node's missing reports mean for a step.
type silence int

const (
	nodeReports silence = iota
	nodeAwaited
	nodeLost
)

func (r *runner) checkSilence(s *step) silence {
	if !slices.Contains(r.unreachable, s.Node) {
		s.UnreachableSince = time.Time{}
		return nodeReports
	}
	s.UnreachableSince = cmp.Or(s.UnreachableSince, r.now)
	wasUnreachable := s.justSent && s.Optional
	if wasUnreachable || slices.Contains(r.lost, s.Node) || r.now.Sub(s.UnreachableSince) > outageGrace {
		return nodeLost
	}
	return nodeAwaited
}

// checkReachable ends a running step whose node is down.
func (r *runner) checkReachable(ctx context.Context, s *step) error {
	switch r.checkSilence(s) {
	case nodeReports:
	case nodeAwaited:
		s.Message = "waiting for the node to report"
	case nodeLost:
		r.endUnreachable(s)
		return r.abandonJob(ctx, s)
	}
	return nil
}

// endUnreachable ends a step whose node does not report. A new version may have cut its node off, so that stops its release.
func (r *runner) endUnreachable(s *step) {
	isReplica := s.Kind == api.StepReplica
	mustConfirm := isReplica && r.provesVersion() && !s.Blind && s.Module != dbcluster.Module
	switch {
	case s.Optional, isReplica && !mustConfirm && (r.WithData || r.isPart() || r.hasOtherReplica(s.Node)):
		s.State = api.StepDeferred
		s.Message = "the node is unreachable, and applies this when it returns"
		if isReplica && !r.WithData {
			r.keepLogins(s.Module, s.Node)
			r.addCaveat(s.Node, s.Node+" is unreachable, and gets the version when it returns")
		}
	case mustConfirm:
		s.failSilent()
	default:
		s.State = api.StepFailed
		s.Fault.Reason = schema.FaultNodeLost
		s.Message = "the node is unreachable"
		if s.Kind == api.StepJob {
			s.Message = "its outcome is unknown: " + s.Message
		}
	}
}

// hasOtherReplica reports whether the release has changed a replica on another node, or still can.
func (r *runner) hasOtherReplica(node string) bool {
	return slices.ContainsFunc(r.Plan, func(other step) bool {
		isNext := other.State == api.StepPending && !slices.Contains(r.unreachable, other.Node)
		return other.Kind == api.StepReplica && other.Node != node && (other.State == api.StepDone || isNext)
	})
}

func (s *step) failSilent() {
	s.State = api.StepFailed
	s.Message = "the node became unreachable after it was sent the version"
	s.Fault = schema.Fault{Reason: schema.FaultNodeLost}
}

// abandonJob stops waiting for a run on an unreachable node. A run that has started may finish there, but one that
// has not must not start after its release has failed.
func (r *runner) abandonJob(ctx context.Context, s *step) error {
	id := s.Run
	if id == "" {
		return nil
	}
	run, err := jobs.Get(ctx, r.tx, id)
	s.JobStarted = run.State != api.JobPending
	if err == nil && run.State == api.JobPending {
		err = jobs.Cancel(ctx, r.ext, r.tx, id, "release "+r.key())
	}
	if err != nil {
		return err
	}
	return jobs.Abandon(ctx, r.ext, r.tx, id)
}

// hasUnconfirmedReplica reports whether an earlier release has sent the version, and no node has confirmed it.
func (p *planned) hasUnconfirmedReplica() (found bool) {
	if len(p.Unreachable) == 0 {
		return false
	}
	targets := p.request().TargetVersions()
	for node, version := range p.versions.Before {
		if version.Manifest != p.Manifest || !targets.Contains(version) {
			continue
		}
		if outcome, _ := p.Nodes[node].Outcome(p.Module); outcome == api.NodeApplied {
			return false
		}
		found = true
	}
	return found
}
