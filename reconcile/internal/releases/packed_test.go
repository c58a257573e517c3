package releases

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/schema"
)

func TestPackedProgressSurvivesStorage(t *testing.T) {
	stateOn := func(node, image string) splice.State {
		return splice.State{
			Declaration: schema.Declaration{Node: node, Modules: map[string]string{"web": image}, Resources: []schema.Resource{{ID: "web/run", Image: image}}},
			Assignments: []api.Assignment{{Module: "web", Node: node}},
		}
	}
	r := &release{Release: api.Release{Push: 1}, progress: progress{Targets: map[string]target{}, Failure: "unhealthy"}}
	for i := range manyNodes + 1 {
		node := fmt.Sprint("n", i)
		r.Targets[node] = target{State: stateOn(node, "new"), Modules: []string{"web"}}
		s := newStep(api.StepReplica, node, "web")
		s.Before = stateOn(node, fmt.Sprint("old", i%2))
		r.Plan = append(r.Plan, s)
	}
	text, err := json.Marshal(r.pack())
	if err != nil {
		t.Fatal(err)
	}
	var stored storedProgress
	if err := json.Unmarshal(text, &stored); err != nil {
		t.Fatal(err)
	}
	if got := stored.unpack(); !reflect.DeepEqual(got, r.progress) {
		t.Errorf("progress = %+v, want %+v", got, r.progress)
	}
	if got := len(stored.Packed.States); got != 3 {
		t.Errorf("stored %d states, want 3", got)
	}
	if older := stored.progress; len(older.Plan)+len(older.Targets) > 0 || older.Failure == "" {
		t.Errorf("an older controller reads %+v, want a failure without steps", older)
	}
}
