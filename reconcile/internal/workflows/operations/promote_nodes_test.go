package operations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestPlanNodePromotion(t *testing.T) {
	node := func(name, stage, running, declared string) api.Node {
		on := api.NodeModule{Module: "shop", Running: running, Told: running, Declared: declared, State: api.NodeModuleRunning}
		return api.Node{Name: name, State: api.NodeApplied, Labels: map[string]string{"stage": stage}, Modules: []api.NodeModule{on}}
	}
	tested := node("t1", "test", "v2", "v2")
	live := node("l1", "live", "v1", "v3")
	silent := node("t2", "test", "v2", "v2")
	silent.State = api.NodeSilent
	failed := node("t2", "test", "v2", "v2")
	failed.Modules[0].Outcome = api.NodeRolledBack
	for name, c := range map[string]struct {
		nodes []api.Node
		want  string
	}{
		"healthy":         {[]api.Node{tested, live, node("x1", "other", "v1", "v3")}, "v2 from [t1] to map[l1:v3], behind [x1]"},
		"two versions":    {[]api.Node{tested, node("t2", "test", "v1", "v1"), live}, "node t1 runs version v2 of module shop, but node t2"},
		"a silent source": {[]api.Node{tested, silent, live}, "shop is not healthy on t2"},
		"a failed source": {[]api.Node{tested, failed, live}, "shop is not healthy on t2"},
		"no source":       {[]api.Node{live}, "no node with label stage=test has module shop"},
		"no target":       {[]api.Node{tested}, "no node with label stage=live has module shop"},
	} {
		plan, err := planNodePromotion(c.nodes, api.PromoteNodesIn{Module: "shop", From: "stage=test", To: "stage=live"})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s from %v to %v, behind %v", plan.Digest, plan.From, plan.To, plan.Behind)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: plan = %s, want %s", name, got, c.want)
		}
	}
}
