package delivery

import (
	"fmt"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestNodeReportsClockSkew(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)
	for off, want := range map[time.Duration]string{
		0: "", 29 * time.Second: "", -29 * time.Second: "",
		31 * time.Second: "its clock is 31s ahead of the mesh's",
		-2 * time.Hour:   "its clock is 2h0m0s behind the mesh's",
	} {
		f := nodeStatus{hasReport: true, received: now, report: schema.Report{Agent: schema.Agent{Clock: now.Add(off)}}}
		var reasons []api.Reason
		if want != "" {
			reasons = []api.Reason{{Code: ClockSkew, Message: want}}
		}
		if node := f.toAPINode(now); fmt.Sprint(node.Reasons) != fmt.Sprint(reasons) || node.State != api.NodeApplied {
			t.Errorf("skew %s: state = %s, reasons = %v; want applied, %v", off, node.State, node.Reasons, reasons)
		}
	}
	if node := (nodeStatus{}).toAPINode(now); len(node.Reasons) != 1 || node.Reasons[0].Code != NeverHeard {
		t.Errorf("reasons without a report = %v, want NeverHeard", node.Reasons)
	}
}

// Restoring a backup rewinds the generation counter, so a new push may reuse a number that the node has
// already reported as applied. Reports from before the restore must therefore be ignored.
func TestReportFromEarlierEpochIsIgnored(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)
	for epoch, want := range map[int64]string{1: api.NodePushed, 2: api.NodeApplied} {
		r := statusRow{
			Pushed: 3, PushedHash: "sha256:1", Hash: "sha256:1", PushedEpoch: 2,
			Report:     &schema.Report{Epoch: epoch, Seen: 3, Applied: 3, Outcome: api.NodeApplied, Agent: schema.Agent{Clock: now}},
			ReceivedAt: &now,
		}
		f := r.toStatus()
		if push, done := f.pushStatus(3, now); f.overallState(now) != want || done != (want == api.NodeApplied) {
			t.Errorf("report from epoch %d: state = %s, want %s; push done = %t, push state = %s", epoch, f.overallState(now), want, done, push.State)
		}
	}
}
