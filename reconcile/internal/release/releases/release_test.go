package releases

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

func TestReplacesVersion(t *testing.T) {
	plain, tuned := parts.Version{Manifest: "1"}, parts.Version{Manifest: "1", Settings: map[string]string{"workers": "8"}}
	for name, test := range map[string]struct {
		after parts.Versions
		want  bool
	}{
		"moved with its own settings": {parts.Versions{"n1": plain, "n3": tuned}, false},
		"settings changed":            {parts.Versions{"n1": tuned, "n2": tuned}, true},
		"moved with a new manifest":   {parts.Versions{"n3": {Manifest: "2"}}, true},
	} {
		change := versionChange{Before: parts.Versions{"n1": plain, "n2": tuned}, After: test.after}
		if got := change.replacesVersion(); got != test.want {
			t.Errorf("%s: replacesVersion = %t, want %t", name, got, test.want)
		}
	}
}

func TestRollbackWaitsForOneReplicaOfAnUnconfirmedBatch(t *testing.T) {
	var plan []step
	for i, node := range []string{"n1", "n2", "n3"} {
		s := newStep(api.StepReplica, node, "shop")
		s.State, s.Generation, s.Batch = api.StepSkipped, 1, min(i, 1)
		plan = append(plan, s)
	}
	r := runner{pass: &pass{}, release: &release{Plan: restoreSteps(plan)}}
	waits := func(after time.Duration, index int, want bool) {
		t.Helper()
		r.now = r.Plan[index].Deadline.Add(after)
		if got := r.awaitsBatch(r.Plan[index]); got != want {
			t.Errorf("%s after the deadline of %s: awaitsBatch = %t, want %t", after, r.Plan[index], got, want)
		}
	}
	waits(time.Second, 0, true)
	waits(stepTimeout, 0, false)
	waits(time.Second, 2, false)
	r.Plan[1].State = api.StepDone
	waits(time.Second, 0, false)
}

func TestRoutingTimeoutKeepsHealedReplica(t *testing.T) {
	r := runner{pass: &pass{}, release: newRelease(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale}, "heal policy")}
	r.Plan = []step{newStep(api.StepReplica, "n2", "shop"), newStep(api.StepRemove, "n1", "shop")}
	r.Plan[0].State, r.Plan[0].Generation = api.StepDone, 1
	if err := r.failRouting(t.Context(), "timed out"); err != nil || r.Failure == "" || len(r.currentSteps()) > 0 {
		t.Errorf("error = %v, failure = %q, next steps = %v, want a failure without further steps", err, r.Failure, r.currentSteps())
	}
}
