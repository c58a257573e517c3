package releases

import (
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/schema"
)

const (
	// recheckTime is how long the previous version serves again before its errors are compared.
	recheckTime = 3 * time.Second
	// recheckedNodes limits the replicas that are asked, and minRecheckErrors is the least that they must show.
	recheckedNodes   = 8
	minRecheckErrors = 3
)

// recheck is the pending check whether the previous version fails too, as it does if a database is the cause.
type recheck struct {
	// Share is the share of errors from which it does.
	Share float64      `json:"share"`
	Timer *reportTimer `json:"timer,omitempty"`
}

// judgeErrors fails the step of a replica whose host finds it worse than the previous version. A module with a writable volume may have
// converted its data, so a rollback is the greater risk unless most requests fail.
func (r *runner) judgeErrors(s *step, report schema.Report, soakEnded bool) {
	if !r.Soak.JudgesErrors {
		return
	}
	rate := errorrate.ReportOf(report)[s.Module]
	isWorse := rate.Verdict == errorrate.Worse || (rate.Verdict == errorrate.Unavailable && soakEnded)
	if !isWorse || rate.Generation < s.Generation {
		return
	}
	hasData := slices.ContainsFunc(r.Targets[s.Node].state().ResourcesOf(s.Module), writesData) || len(reportedVolumes(report, s.Module)) > 0
	if hasData && !rate.Seen.MostFail() {
		r.addCaveat(s.Node, "on "+s.Node+", "+rate.DescribeVerdict()+"; it was not rolled back, because it may have converted its data")
		return
	}
	s.State = api.StepFailed
	s.Message = rate.DescribeVerdict()
	s.Fault = schema.Fault{Reason: schema.FaultServerErrors}
	s.Requests = &api.RequestCounts{Total: rate.Seen.Requests, Errors: rate.Seen.Errors}
	r.Warnings = append(r.Warnings, "to release this version despite its errors: mesh deploy "+s.Module+" --retry --soak 0")
	if r.findStep(api.StepJob, api.StepDone) == nil { // otherwise the job may have broken both versions
		r.Recheck = &recheck{Share: (rate.Seen.Share() + rate.Previous.Share()) / 2}
	}
}

func writesData(r schema.Resource) bool {
	return slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return !m.ReadOnly && !m.Disposable })
}

// awaitRecheck reports whether a release that has been rolled back for its errors still watches the previous version. If that fails
// too, the new one is not held back.
func (r *runner) awaitRecheck(ctx context.Context) (waiting bool, _ error) {
	if r.Recheck == nil {
		return false, nil
	}
	nodes := r.nodesOfPreviousVersion()
	if len(nodes) == 0 {
		return false, nil
	}
	if err := r.cache.load(ctx, r.tx, nodes); err != nil {
		return false, err
	}
	failsToo := slices.ContainsFunc(nodes, func(node string) bool {
		recent := r.cache.nodes[node].ErrorRate(r.Module).Recent
		return recent.Errors >= minRecheckErrors && recent.Share() >= r.Recheck.Share
	})
	if failsToo {
		r.Failure += "; the previous version fails too, so this one is not held back"
		return false, delivery.ForgetRejections(ctx, r.tx, r.Module)
	}
	last := r.cache.nodes[nodes[0]]
	if last == nil {
		return false, nil
	}
	if r.Recheck.Timer == nil {
		r.Recheck.Timer = &reportTimer{Started: r.now, HostStarted: last.Report.Agent.Clock}
	}
	ended, err := r.awaitReport(ctx, r.Recheck.Timer, recheckTime, last.Report, nodes...)
	if err != nil {
		return false, err
	}
	r.Message = r.Failure + "; checking whether the previous version fails too"
	return !ended && r.now.Sub(r.Recheck.Timer.Started) < 2*recheckTime, nil
}

// nodesOfPreviousVersion returns some reachable nodes that run the previous version after a rollback. The restored ones are first.
func (r *runner) nodesOfPreviousVersion() (nodes []string) {
	sent := map[string]bool{}
	for _, s := range slices.Backward(r.Plan) {
		if s.Kind == api.StepRestore && s.Module == r.Module {
			sent[s.Node] = true
			if s.State == api.StepDone {
				nodes = append(nodes, s.Node)
			}
		}
	}
	for _, node := range sortedKeys(r.versions.Before) {
		if !sent[node] && !slices.Contains(r.unreachable, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes[:min(len(nodes), recheckedNodes)]
}
