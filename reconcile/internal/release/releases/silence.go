package releases

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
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

// checkNotCutOff holds back a version if a node fell silent when an earlier release sent it there, and has not reported since.
func (p *planner) checkNotCutOff(ctx context.Context, q extension.Queryer) (blocked []api.Blocked, _ error) {
	if len(p.unreachable) == 0 || p.Retry || !p.provesVersion() {
		return nil, nil
	}
	var silent []struct {
		Node       string
		Generation int64
		Version    splice.Version
	}
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(jsonb_build_object('node', s->'node', 'generation', s->'generation', 'version', versions->'after'->(s->>'node')))
FROM mesh.releases, jsonb_path_query(status, '$.steps[*] ? (@.kind == "replica" && @.state == "failed")') s
WHERE module = $1 AND status->>'kind' = 'deploy' AND s->'fault'->>'reason' = $2 AND s->>'node' = ANY($3) AND id > (
  SELECT coalesce(max(id), 0) FROM mesh.releases WHERE module = $1 AND status @> '{"kind": "deploy", "state": "succeeded"}')`,
		p.Module, schema.FaultNodeLost, p.unreachable).Scan(&silent)
	if err != nil {
		return nil, fmt.Errorf("list the nodes that fell silent during releases of %s: %w", p.Module, err)
	}
	for _, s := range silent {
		if err := p.cache.load(ctx, q, []string{s.Node}); err != nil {
			return nil, err
		}
		last := p.cache.nodes[s.Node]
		if last != nil && last.Report.Seen <= s.Generation && p.targetVersions().contains(s.Version) && !p.versions.Before.contains(s.Version) {
			blocked = append(blocked, api.Blocked{
				Module: p.Module, Reason: nodeNotReady, Message: s.Node + " has been unreachable since it was sent this version",
				Remedy: "repair or forget " + s.Node + "; if the version is not the cause: mesh deploy " + p.Module + " --retry",
			})
		}
	}
	return blocked, nil
}

// hasUnconfirmedReplica reports whether an earlier release has sent the version, and no node has confirmed it.
func (p *planner) hasUnconfirmedReplica() (found bool) {
	if len(p.unreachable) == 0 {
		return false
	}
	targets := p.targetVersions()
	for node, version := range p.versions.Before {
		if version.Manifest != p.Manifest || !targets.contains(version) {
			continue
		}
		if outcome, _ := p.cache.nodes[node].LastOutcome(p.Module); outcome == api.NodeApplied {
			return false
		}
		found = true
	}
	return found
}
