package placement_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// powerTier prefers racks with cheap power and rejects racks that are being drained.
var powerTier = placement.Define(placement.Hooks{
	ID: "power-tier",
	Scorers: []placement.Scorer{{
		ID: "power-tier.low", Weight: placement.Weight(0.5),
		Score: func(_ placement.Request, node placement.NodeView) float64 {
			if node.Label("power-tier") == "low" {
				return 1
			}
			return 0
		},
	}},
	Filters: []placement.Filter{{
		ID: "power-tier.no-drain",
		Filter: func(_ placement.Request, node placement.NodeView) string {
			if node.Label("power-tier") == "draining" {
				return "rack is draining"
			}
			return ""
		},
	}},
})

func ExamplePlan() {
	nodes := []*placement.Node{
		{ID: "a"},
		{ID: "b", Labels: map[string]string{"power-tier": "low"}},
		{ID: "c", Labels: map[string]string{"power-tier": "draining"}},
	}
	plan := placement.Plan(placement.Request{}, nodes, placement.Options{Plugins: []placement.Plugin{powerTier}})
	fmt.Println(plan.Ranked[0].Node, plan.Ranked[0].Scores["power-tier.low"])
	fmt.Println(plan.Rejected[0].Node, plan.Rejected[0].Reason)
	// Output:
	// b 1
	// c rack is draining
}

// gangCap is an example admission hook. It rejects a multi-node (gang) reservation of more than 8 nodes if an
// extension requests it on an operator's behalf.
var gangCap = placement.Define(placement.Hooks{
	ID: "gang-cap",
	Admit: func(_ context.Context, request placement.Request, admission placement.Admission) error {
		if request.Gang != nil && request.Gang.Size > 8 && admission.IdentityKind == placement.IdentityAgent {
			return &api.Error{Code: api.CodeUnsupported, Message: "Agents may book gangs of at most 8 nodes"}
		}
		return nil
	},
})

func TestGangCapLimitsAgents(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind    string
		size    int
		wantErr string
	}{
		{placement.IdentityAgent, 9, "UNSUPPORTED: Agents may book gangs of at most 8 nodes"},
		{placement.IdentityAgent, 8, ""}, {placement.IdentityOperator, 9, ""}, {placement.IdentityAgent, 0, ""},
	} {
		r := placement.Request{}
		if c.size > 0 {
			r.Gang = &placement.Gang{Size: c.size}
		}
		got := ""
		if apiErr := (*api.Error)(nil); errors.As(gangCap.Admit(t.Context(), r, placement.Admission{IdentityKind: c.kind}), &apiErr) {
			got = apiErr.Code + ": " + apiErr.Message
		}
		expectEqual(t, fmt.Sprintf("a gang of %d requested by an %s", c.size, c.kind), got, c.wantErr)
	}
}

// The example in the manual must match the code compiled here.
func TestDocsMatchExamples(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/development/plugins.md")
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("example_test.go")
	if err != nil {
		t.Fatal(err)
	}
	const start = "\nvar powerTier = "
	_, example, _ := strings.Cut(string(source), start)
	example, _, _ = strings.Cut(example, "\n})\n")
	if len(example) < 100 || !strings.Contains(string(page), start+example+"\n})\n") {
		t.Error("docs/development/plugins.md does not contain the current source of powerTier")
	}
}
