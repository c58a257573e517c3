package schema

import (
	"encoding/json"
	"testing"
)

func TestModuleOutcomeWithoutModuleStatus(t *testing.T) {
	blame := func(id string) map[string]json.RawMessage {
		return map[string]json.RawMessage{InventoryFailures: []byte(`{"resource": "` + id + `"}`)}
	}
	resources := []ResourceStatus{{ID: "web/c", Phase: "running"}, {ID: "db/c", Phase: "failed", Message: "exited"}}
	for name, c := range map[string]struct {
		report Report
		want   string
	}{
		"not seen":           {Report{Seen: 1, Applied: 1, Outcome: "applied"}, ""},
		"in progress":        {Report{Seen: 2, Applied: 1}, ""},
		"later generation":   {Report{Seen: 3, Applied: 3, Outcome: "applied"}, "applied"},
		"refused":            {Report{Seen: 1, Refused: 2, Outcome: "refused"}, "refused"},
		"own failure":        {Report{Seen: 2, Outcome: "rolled-back", Cause: "exited", Inventory: blame("web/c")}, "rolled-back"},
		"another's failure":  {Report{Seen: 2, Outcome: "failed", Cause: "exited", Inventory: blame("db/c")}, "applied"},
		"the node's failure": {Report{Seen: 2, Outcome: "failed", Cause: "disk full"}, "failed"},
	} {
		c.report.Resources = resources
		if got, _ := c.report.ModuleOutcome("web", 2); got != c.want {
			t.Errorf("%s: outcome = %q, want %q", name, got, c.want)
		}
	}
	for module, want := range map[string]bool{"web": true, "db": false, "absent": false} {
		if got := (Report{Resources: resources}).ReadyModules()[module]; got != want {
			t.Errorf("ReadyModules()[%s] = %t, want %t", module, got, want)
		}
	}
}

func TestUnsavedDeclarationFailsOnlyTheModulesThatItChanges(t *testing.T) {
	t.Parallel()
	report := Report{Seen: 2, Applied: 2, Outcome: "applied", Inventory: map[string]json.RawMessage{
		InventoryUnsaved: []byte(`{"generation": 4, "modules": ["web"], "cause": "no space left on device"}`),
	}}
	for _, c := range []struct {
		module     string
		generation int64
		want       string
	}{
		{"web", 2, "applied "}, {"web", 3, "failed no space left on device"}, {"web", 4, "failed no space left on device"},
		{"web", 5, " "}, {"db", 4, "applied "},
	} {
		if outcome, cause := report.ModuleOutcome(c.module, c.generation); outcome+" "+cause != c.want {
			t.Errorf("ModuleOutcome(%s, %d) = %q, %q; want %q", c.module, c.generation, outcome, cause, c.want)
		}
	}
}
