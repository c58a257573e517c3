package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// stage is one step of a module's path from commit to running replicas.
type stage struct {
	Name          string // read by screen readers
	Tone          tone
	Title, Detail string
	URL           string
	Replicas      []tone // drawn instead of Detail
}

type pipeline struct {
	Stages  []stage
	Problem *api.Problem
}

// Pipeline returns a module's stages, with links to the pages that the operator may read.
func (r *request) Pipeline(m api.ModuleSummary) pipeline {
	build, release := buildStage(m), releaseStage(m)
	if !r.CanAnywhere(api.BuildShow.Action) {
		build.URL = ""
	}
	if !r.CanAnywhere(api.ReleaseWatch.Action) {
		release.URL = ""
	}
	return pipeline{[]stage{commitStage(m), build, release, replicaStage(m)}, m.Problem}
}

func failsAt(m api.ModuleSummary, stage string) bool {
	return m.Problem != nil && m.Problem.Stage == stage
}

func isBuilding(m api.ModuleSummary) bool { return m.Build != nil && m.Build.Ended.IsZero() }

func isReleasing(m api.ModuleSummary) bool { return m.Release != nil && !m.Release.Done() }

func commitStage(m api.ModuleSummary) stage {
	s := stage{Name: "Commit", Tone: toneIdle, Title: "No commit"}
	if c := m.Commit; c != nil {
		s.Tone, s.Title = toneOK, cmp.Or(c.Subject, "Commit "+c.Label())
		s.Detail = joinDetails(c.Label(), c.Author)
		if !c.At.IsZero() {
			s.Detail = joinDetails(s.Detail, ago(c.At))
		}
	}
	if failsAt(m, api.StageCommit) {
		s.Tone = toneBad
	}
	return s
}

func buildStage(m api.ModuleSummary) stage {
	s := stage{Name: "Build"}
	b := cmp.Or(m.Build, &api.Build{})
	if b.ID != "" {
		s.URL = "/builds/" + b.ID
	}
	switch {
	case isBuilding(m) && b.Started.IsZero():
		s.Tone, s.Title, s.Detail = toneBusy, "Queued", "waiting for a builder"
		if b.Queue != nil {
			s.Detail = fmt.Sprintf("position %d, %s", b.Queue.Position, s.Detail)
		}
	case isBuilding(m):
		s.Tone, s.Title, s.Detail = toneBusy, "Building", "for "+elapsed(b.Started, b.Ended)
	case failsAt(m, api.StageBuild):
		s.Tone, s.Title = toneBad, "Build failed"
	case failsAt(m, api.StageCommit):
		s.Tone, s.Title, s.URL = toneIdle, "Not built", ""
	case !m.Built:
		s.Tone, s.Title, s.URL = toneWarning, "Not built", ""
	case m.PromotedFrom != "":
		s.Tone, s.Title, s.Detail = toneOK, "Promoted from "+m.PromotedFrom, api.Short(m.Manifest)
	default:
		s.Tone, s.Title, s.Detail = toneOK, "Built", api.Short(m.Manifest)
	}
	if s.URL != "" && !b.Ended.IsZero() {
		s.Detail = joinDetails(elapsed(b.Started, b.Ended), ago(b.Ended))
	}
	return s
}

func releaseStage(m api.ModuleSummary) stage {
	s := stage{Name: "Release"}
	release := cmp.Or(m.Release, &api.Release{})
	if release.ID != 0 {
		s.URL = releaseURL(m.Module, release.ID)
	}
	if m.Deployed != nil {
		s.Detail = "running " + cmp.Or(m.Deployed.Commit.Label(), api.Short(m.Deployed.Manifest))
	}
	switch {
	case release.State == api.ReleaseRollingBack:
		s.Tone, s.Title = toneBusy, "Rolling back"
	case isReleasing(m):
		s.Tone, s.Title, s.Detail = toneBusy, "Releasing", "by "+operatorName(release.By)
	case failsAt(m, api.StageRelease) && release.State == api.ReleaseRolledBack:
		s.Tone, s.Title = toneBad, "Rolled back"
	case failsAt(m, api.StageRelease):
		s.Tone, s.Title = toneBad, "Deploy failed"
	case !m.Built || len(m.Replicas.Nodes) == 0:
		s.Tone, s.Title, s.URL = toneIdle, "Not deployed", ""
	case m.RolledBack && !m.Behind:
		s.Tone, s.Title = toneWarning, "Rolled back"
	case !m.Current && m.Health == api.HealthLive:
		s.Tone, s.Title = toneWarning, "Pinned"
	case !m.Current:
		s.Tone, s.Title, s.URL = toneWarning, "Not deployed", ""
	default:
		s.Tone, s.Title = toneOK, "Deployed"
		if release.ID != 0 {
			s.Detail = joinDetails(operatorName(release.By), ago(release.Finished))
		}
	}
	return s
}

// maxReplicaMarks is the number of replicas that a pipeline has room to draw.
const maxReplicaMarks = 12

func replicaStage(m api.ModuleSummary) stage {
	replicas := m.Replicas
	s := stage{Name: "Replicas", Tone: toneOK, Title: describeReadiness(replicas)}
	switch {
	case replicas.Stopped:
		s.Tone, s.Title = toneIdle, "Stopped"
	case len(replicas.Nodes) == 0:
		s.Tone, s.Title = toneIdle, "No replicas"
	case failsAt(m, api.StageReplicas):
		s.Tone = toneBad
	case replicas.Ready > replicas.Wanted:
		s.Tone = toneWarning
	case replicas.Ready < replicas.Wanted && m.Health == api.HealthProgressing:
		s.Tone = toneBusy
	case replicas.Ready < replicas.Wanted:
		s.Tone = toneWarning
	}
	for _, replica := range unreadyFirst(replicas.Nodes)[:min(len(replicas.Nodes), maxReplicaMarks)] {
		s.Replicas = append(s.Replicas, toneOf(replica.State))
	}
	return s
}

// describeReadiness avoids a fraction above one while replicas run on nodes to which the module is no longer assigned.
func describeReadiness(replicas api.ModuleReplicas) string {
	if replicas.Ready > replicas.Wanted {
		return fmt.Sprintf("%d to remove", replicas.Ready-replicas.Wanted)
	}
	return fmt.Sprintf("%d/%d ready", replicas.Ready, replicas.Wanted)
}

func unreadyFirst(replicas []api.Replica) []api.Replica {
	var unready, ready []api.Replica
	for _, replica := range replicas {
		if replica.State == api.ReplicaReady {
			ready = append(ready, replica)
		} else {
			unready = append(unready, replica)
		}
	}
	return append(unready, ready...)
}

// sourceRemoved is the state of a module whose module.json is gone, or no longer watched.
const sourceRemoved = "removed"

// nextAction returns the action that would advance a module, "build" or "deploy", or "" if there is none.
func nextAction(m api.ModuleSummary) string {
	switch {
	case isBuilding(m) || isReleasing(m) || failsAt(m, api.StageCommit) || failsAt(m, api.StageBuild) || m.State == sourceRemoved:
		return ""
	case !m.Built:
		return "build"
	case !m.Replicas.Stopped && !failsAt(m, api.StageRelease) && (m.Behind || m.Health == api.HealthBehind || len(m.Replicas.Nodes) == 0):
		return "deploy"
	}
	return ""
}

func joinDetails(details ...string) string {
	return strings.Join(slices.DeleteFunc(details, func(d string) bool { return d == "" }), " · ")
}
