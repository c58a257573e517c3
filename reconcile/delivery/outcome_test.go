package delivery

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestPushReportsOnlyItsOwnGeneration(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		report schema.Report
		want   string
	}{
		"applied":                   {schema.Report{Seen: 2, Applied: 2, AppliedHash: "h", Outcome: "applied"}, "applied"},
		"rolled back":               {schema.Report{Seen: 2, Applied: 1, Outcome: "rolled-back"}, "rolled-back"},
		"earlier one applied late":  {schema.Report{Seen: 2, Applied: 1, Outcome: "applied"}, "waiting"},
		"earlier one failed":        {schema.Report{Seen: 1, Outcome: "failed"}, "waiting"},
		"later one applied":         {schema.Report{Seen: 3, Applied: 3, Outcome: "applied"}, "superseded"},
		"later one failed":          {schema.Report{Seen: 3, Applied: 1, Outcome: "failed"}, "superseded"},
		"applied, then one refused": {schema.Report{Seen: 2, Applied: 2, Refused: 3, Outcome: "refused"}, "applied"},
		"same number, another hash": {schema.Report{Seen: 2, Applied: 2, AppliedHash: "other", Outcome: "applied"}, "waiting"},
	} {
		r := statusRow{Pushed: 2, PushedHash: "h", Report: &test.report}
		f := nodeStatus{statusRow: r, hasReport: true, report: r.reportWithoutStaleResults()}
		if push, done := f.pushStatus(2, f.received); push.State != test.want || done == (test.want == "waiting") {
			t.Errorf("%s: state = %s, done = %t, want %s", name, push.State, done, test.want)
		}
		if got := f.toAPINode(f.received).Outcome; test.want == "waiting" && got != "" {
			t.Errorf("%s: node outcome = %q, want none", name, got)
		}
	}
}
