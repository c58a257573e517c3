package releases

import (
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// minorityTimeout is how long a step waits for the other members of postgres-cluster once a majority has applied it.
const minorityTimeout = 5 * time.Second

// memberSteps returns the steps of all members, including those that have ended, if the current steps are such. It aliases the plan.
func (r *release) memberSteps(current []step) []step {
	inGroup := func(s step) bool { return s.Member && s.Kind == current[0].Kind }
	if !current[0].Member {
		return nil
	}
	first := slices.IndexFunc(r.Plan, inGroup)
	end := first
	for end < len(r.Plan) && inGroup(r.Plan[end]) {
		end++
	}
	return r.Plan[first:end]
}

// tolerateMinority defers the failed steps of members while a majority can still succeed, and stops waiting soon after one has.
func tolerateMinority(steps []step, now time.Time) {
	count := map[string]int{}
	for _, s := range steps {
		count[s.State]++
	}
	for i := range steps {
		switch s := &steps[i]; {
		case s.Spare == 0:
		case s.State == api.StepFailed && count[api.StepFailed]+count[api.StepDeferred] <= s.Spare:
			s.State, s.Message, s.Fault = api.StepDeferred, "the other members suffice; this one has failed: "+s.Message, schema.Fault{}
		case s.State == api.StepRunning && len(steps)-count[api.StepDone] <= s.Spare && s.Deadline.After(now.Add(minorityTimeout)):
			s.Deadline = now.Add(minorityTimeout)
		}
	}
}
