package delivery

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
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
		f := r.toStatus()
		if push, done := f.pushStatus(2, f.received); push.State != test.want || done == (test.want == "waiting") {
			t.Errorf("%s: state = %s, done = %t, want %s", name, push.State, done, test.want)
		}
		if got := f.toAPINode(f.received).Outcome; test.want == "waiting" && got != "" {
			t.Errorf("%s: node outcome = %q, want none", name, got)
		}
	}
}

func TestFailureIsAttributedToItsModuleWhateverTheWording(t *testing.T) {
	t.Parallel()
	report := schema.Report{
		Seen: 2, Applied: 1, Outcome: api.NodeFailed, Cause: "db/run: is not the cause",
		Resources: []schema.ResourceStatus{{ID: "db/run", Phase: "running"}, {ID: "web/run", Phase: "running", Message: "undone"}},
		Inventory: map[string]json.RawMessage{schema.InventoryFailures: []byte(`{"resource":"web/run","rolledBack":["web/run"]}`)},
	}
	f := statusRow{Name: "n1", Pushed: 2, Report: &report, PushedModules: map[string]string{"db": "2", "web": "2"}}.toStatus()
	var err error
	if f.node.Previous, err = parts.Split(schema.Declaration{Modules: map[string]string{"db": "1", "web": "1"}}, nil); err != nil {
		t.Fatal(err)
	}
	if f.node.Set, err = parts.Split(schema.Declaration{Node: "n1", Modules: f.PushedModules}, nil); err != nil {
		t.Fatal(err)
	}
	node := f.toAPINode(f.received)
	if web, db := node.On("web"), node.On("db"); node.FailedResource != "web/run" || web.Outcome != api.NodeRolledBack || db.Running != "2" {
		t.Errorf("node = %+v, want web/run failed, web rolled back and db updated", node)
	}
	for module, want := range map[string]string{"web": report.Cause, "db": ""} {
		scope := extension.Scope{Limited: true, Resources: map[extension.Resource]bool{{Type: "module", ID: module}: true}}
		limited := ObservedNode{Node: f.toAPINode(f.received)}.limitToModules(scope)
		if limited.Cause != want || (limited.FailedResource == "") != (want == "") {
			t.Errorf("limited to %s, cause = %q about %q, want %q", module, limited.Cause, limited.FailedResource, want)
		}
	}
}
