package releases

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// The planner gets neither a database nor the port, so any use of them panics.
func TestStatelessDeployReadsNothingForRestorePoints(t *testing.T) {
	state := splice.State{Declaration: schema.Declaration{
		Modules:   map[string]string{"site": "next"},
		Resources: []schema.Resource{{ID: "site/web", Type: schema.TypeContainer, Mounts: []schema.Mount{{Volume: "cache", Disposable: true}}}},
	}}
	p := &planner{
		release: newRelease(api.ReleaseIn{Module: "site"}, ""),
		steps:   []step{newStep(api.StepJob, "n1", "site"), newStep(api.StepReplica, "n1", "site")},
	}
	p.Targets = map[string]target{"n1": {State: stateOf(state), Modules: []string{"site"}}}
	if err := p.planPoints(t.Context(), nil, nil); err != nil {
		t.Fatal(err)
	}
	if len(p.steps) != 2 || len(p.Warnings) > 0 {
		t.Errorf("steps = %v with the warnings %q, want no addition", p.steps, p.Warnings)
	}
}
