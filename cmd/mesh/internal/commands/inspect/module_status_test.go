package inspect

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestStatusOfOlderControllerIsOKOnlyForModulesKnownToRun(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		node string
		on   api.NodeModule
		want string
	}{
		{api.NodeApplied, api.NodeModule{State: api.NodeModuleRunning}, "ok"},
		{api.NodeSilent, api.NodeModule{State: api.NodeModuleRunning}, "unknown"},
		{api.NodeApplied, api.NodeModule{State: api.NodeModuleFailing}, "failing"},
		{api.NodeRolledBack, api.NodeModule{State: api.NodeModuleBehind}, "rolled-back"},
		{api.NodeBehind, api.NodeModule{State: api.NodeModulePending}, "pending"},
	} {
		status := api.Status{Nodes: []api.Node{{Name: "n1", State: test.node, Modules: []api.NodeModule{test.on}}}}
		if got := healthOf(status, api.ModuleStatus{State: "ok", Nodes: []string{"n1"}}).State; got != test.want {
			t.Errorf("%+v on a %s node: state = %s, want %s", test.on, test.node, got, test.want)
		}
	}
}
