package releases

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// trialOf returns how the host of a step should compare the new version with the previous one, if it should. An outdated host could
// not parse that, and gets only the modules of an upgrade.
func (r *runner) trialOf(s step) (schema.Trial, bool) {
	isReplica := s.Kind == api.StepReplica && s.Module == r.Module && !s.Whole
	if !isReplica || !r.Soak.JudgesErrors || r.StopsOrStarts || slices.Contains(schema.UpgradeModules, s.Module) {
		return schema.Trial{}, false
	}
	trial := schema.Trial{Seconds: s.SoakSeconds, AsksOnly: r.Soak.AsksOnly}
	if !r.JobStarted.IsZero() {
		trial.JobSeconds = 1 + int64(r.now.Sub(r.JobStarted).Seconds())
	}
	return trial, true
}

// trialStatus returns what a node has reported about the trial of a step, or the zero value.
func trialStatus(s step, last parts.Node) errorrate.Status {
	if status := last.ErrorRate(s.Module); s.Kind == api.StepReplica && status.Generation >= s.Generation {
		return status
	}
	return errorrate.Status{}
}

// noteVerdict records how the host has judged the requests of a replica. It fails the step if the host has found the version worse.
func (r *runner) noteVerdict(s *step, last parts.Node) {
	status := trialStatus(*s, last)
	if status.Generation > 0 && !r.Soak.AsksOnly {
		s.Requests = &api.RequestCounts{Total: status.Seen.Requests + status.SinceJob.Requests, Errors: status.Seen.Failed() + status.SinceJob.Failed()}
		s.Message = s.Requests.String()
	}
	describe := func(cause string) string { return "on " + s.Node + ", " + status.DescribeVerdict() + "; " + cause }
	switch outcome, cause := last.OutcomeIn(s.Module, s.Generation); {
	case status.Verdict == errorrate.Worse:
		s.Fault = schema.Fault{Reason: schema.FaultServerErrors}
		r.failReplica(s, status.DescribeVerdict())
	case status.Generation > 0 && api.ApplyFailed(outcome):
		s.Fault = last.Report.ModuleFault(s.Module)
		r.failReplica(s, cmp.Or(cause, outcome))
	case status.Verdict == errorrate.Converted:
		r.addCaveat(s.Node, describe("it was not rolled back, because it may have converted its data"))
	case status.Verdict == errorrate.Returned && !r.JobStarted.IsZero():
		r.BothFail = describe("the new version still serves, because the previous one fails too since the release job")
		if i := slices.IndexFunc(r.Plan, func(other step) bool { return other.Undo != "" }); i >= 0 {
			r.BothFail += "; to restore the data: " + r.Plan[i].Undo
		}
	case status.Verdict != "":
		r.addCaveat(s.Node, describe("it was not rolled back, because the previous version fails too"))
	case status.SinceJob.Failed() > 0:
		r.addCaveat(s.Node, fmt.Sprintf("on %s, the previous version failed %d requests after the release job", s.Node, status.SinceJob.Failed()))
	}
}

// failReplica fails a step whose fault is set.
func (r *runner) failReplica(s *step, cause string) {
	s.State = api.StepFailed
	s.Message = cause
	if s.Fault.Reason == schema.FaultServerErrors {
		r.Warnings = distinct(append(r.Warnings, "to release this version despite its errors: mesh deploy "+s.Module+" --retry --soak 0"))
	}
}

// countRequests returns the requests of all replicas, or nil if none was watched.
func (r *release) countRequests() (sum *api.RequestCounts) {
	for _, s := range r.Plan {
		if s.Requests != nil {
			sum = cmp.Or(sum, &api.RequestCounts{})
			sum.Total += s.Requests.Total
			sum.Errors += s.Requests.Errors
		}
	}
	return sum
}
