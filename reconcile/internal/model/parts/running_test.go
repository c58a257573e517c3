package parts_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

func TestRunning(t *testing.T) {
	report := func(seen, applied int64, outcome, manifest string) schema.Report {
		return schema.Report{Node: "n1", Seen: seen, Applied: applied, Inventory: map[string]json.RawMessage{
			schema.InventoryModules:  fmt.Appendf(nil, `{"web": {"outcome": %q}}`, outcome),
			schema.InventoryReleases: fmt.Appendf(nil, `{"web": %q}`, manifest),
		}}
	}
	type push struct {
		web, blog string
		then      schema.Report
	}
	first := push{"1", "1", report(1, 1, api.NodeApplied, "1")}
	for name, c := range map[string]struct {
		pushes            []push
		running, deployed string
	}{
		"applied":                {[]push{first, {"2", "1", report(2, 2, api.NodeApplied, "2")}}, "2", "2"},
		"not reported yet":       {[]push{first, {"2", "1", first.then}}, "1", "2"},
		"rolled back":            {[]push{first, {"2", "1", report(2, 1, api.NodeRolledBack, "1")}}, "1", "1"},
		"rolled back in a soak":  {[]push{first, {"2", "1", report(2, 2, api.NodeRolledBack, "1")}}, "1", "1"},
		"failed to download":     {[]push{first, {"2", "1", report(2, 1, api.NodeFailed, "1")}}, "1", "1"},
		"failed after it ran":    {[]push{first, {"2", "1", report(2, 2, api.NodeFailed, "2")}}, "2", "2"},
		"another module pending": {[]push{first, {"1", "2", first.then}}, "1", "1"},
		"first version failed":   {[]push{{"1", "1", report(1, 0, api.NodeRolledBack, "")}}, "", "1"},
		"removal pending":        {[]push{first, {"", "1", first.then}}, "1", ""},
		"removed":                {[]push{first, {"", "1", report(2, 2, "", "")}}, "", ""},
		"rolled back twice": {
			[]push{first, {"2", "1", report(2, 1, api.NodeRolledBack, "1")}, {"3", "1", report(3, 1, api.NodeRolledBack, "1")}}, "1", "1",
		},
		"applied while another module fails": {
			[]push{first, {"2", "2", report(2, 1, api.NodeApplied, "2")}, {"3", "2", report(3, 1, api.NodeRolledBack, "2")}}, "2", "2",
		},
		"returned after its removal, and failed": {
			[]push{first, {"", "1", report(2, 2, "", "")}, {"3", "1", report(3, 2, api.NodeRolledBack, "")}}, "", "3",
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := parts.Node{Node: "n1"}
			for i, p := range c.pushes {
				modules := map[string]string{"web": p.web, "blog": p.blog}
				maps.DeleteFunc(modules, func(_, manifest string) bool { return manifest == "" })
				n = n.AfterSending(split(t, schema.Declaration{Node: "n1", Modules: modules}), 1, int64(i+1), nil).WithReport(p.then)
			}
			if got := n.Running("web"); got.Manifest("web") != c.running || got.Reported != c.running {
				t.Errorf("running = %q, reported as %q, want %q", got.Manifest("web"), got.Reported, c.running)
			}
			if got := n.Deployed("web").Manifest("web"); got != c.deployed {
				t.Errorf("deployed = %q, want %q", got, c.deployed)
			}
		})
	}
}
