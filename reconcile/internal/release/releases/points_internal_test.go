package releases

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// The planner gets neither a database nor the port, so any use of them panics.
func TestStatelessDeployReadsNothingForRestorePoints(t *testing.T) {
	state := mustSplit(t, schema.Declaration{
		Modules:   map[string]string{"site": "next"},
		Resources: []schema.Resource{{ID: "site/web", Type: schema.TypeContainer, Mounts: []schema.Mount{{Volume: "cache", Disposable: true}}}},
	})
	p := &planned{
		release: newRelease(api.ReleaseIn{Module: "site"}, ""),
		steps:   []step{newStep(api.StepJob, "n1", "site"), newStep(api.StepReplica, "n1", "site")},
	}
	p.Targets = map[string]plan.Target{"n1": {State: state, Modules: []string{"site"}}}
	if err := p.planPoints(t.Context(), nil, nil); err != nil {
		t.Fatal(err)
	}
	if len(p.steps) != 2 || len(p.Warnings) > 0 {
		t.Errorf("steps = %v with the warnings %q, want no addition", p.steps, p.Warnings)
	}
}
