package status

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestOnlyNewFailuresAreAttributedToARelease(t *testing.T) {
	for _, test := range []struct {
		state, previous string
		age             time.Duration
		want            bool
	}{
		{api.ReleaseRunning, "", time.Minute, true},
		{api.ReleaseRollingBack, "Exited" + duringRelease, time.Minute, true},
		{api.ReleaseRolledBack, "Exited" + duringRelease, time.Minute, false},
		{api.ReleaseRunning, "Exited" + duringRelease, time.Hour, false},
		{api.ReleaseRunning, "Exited", time.Minute, false},
		{api.ReleaseQueued, "", time.Minute, false},
	} {
		m := api.ModuleSummary{Release: &api.Release{State: test.state}}
		if got := mayEndWithRelease(m, test.previous, m.Release.Created.Add(test.age)); got != test.want {
			t.Errorf("mayEndWithRelease = %t for %+v", got, test)
		}
	}
}

func TestStoppingAfterAFailedBuildIsReportedAsAStop(t *testing.T) {
	var m api.ModuleSummary
	m.State, m.Replicas.Stopped = "failed", true
	if state := healthEvent(m, "", "Exited").Data.(map[string]string)["state"]; state != api.ModuleStopped {
		t.Errorf("state = %q, want stopped", state)
	}
}
