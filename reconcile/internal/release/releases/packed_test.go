package releases

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/splice"
	"github.com/mesh-control/mesh/schema"
)

func TestPackedProgressSurvivesStorage(t *testing.T) {
	stateOn := func(node, image string) splice.State {
		return splice.State{
			Declaration: schema.Declaration{Node: node, Modules: map[string]string{"web": image}, Resources: []schema.Resource{{ID: "web/run", Image: image}}},
			Assignments: []api.Assignment{{Module: "web", Node: node}},
		}
	}
	r := &release{
		Release:  api.Release{Push: 1, State: api.ReleaseRunning},
		progress: progress{Targets: map[string]target{}, Failure: "unhealthy", Part: part{Large: true}},
		versions: versionChange{Before: versions{}, After: versions{}},
	}
	for i := range manyNodes + 1 {
		node := fmt.Sprint("n", i)
		r.Targets[node] = target{State: stateOn(node, "new"), Modules: []string{"web"}}
		r.versions.Before[node] = splice.Version{Manifest: fmt.Sprint("old", i%2)}
		r.versions.After[node] = splice.Version{Manifest: "new"}
		s := newStep(api.StepReplica, node, "web")
		if i < 10 {
			s.Before = stateOn(node, fmt.Sprint("old", i/5))
			s.Generation = int64(i + 1)
		}
		r.Plan = append(r.Plan, s)
	}
	loaded := r
	for _, name := range []string{"as planned", "stored again"} {
		t.Run(name, func(t *testing.T) {
			text, err := json.Marshal(loaded.pack())
			if err != nil {
				t.Fatal(err)
			}
			var stored storedProgress
			if err := json.Unmarshal(text, &stored); err != nil {
				t.Fatal(err)
			}
			loaded = &release{Release: r.Release}
			loaded.unpack(stored)
			if !reflect.DeepEqual(loaded.progress, r.progress) || !reflect.DeepEqual(loaded.versions, r.versions) {
				t.Errorf("release = %+v, want %+v", loaded, r)
			}
			packed := stored.Packed
			if got, want := [3]int{len(packed.Targets), len(packed.Before), len(packed.Plan)}, [3]int{1, 2, 3}; got != want {
				t.Errorf("stored targets, versions and steps = %v, want %v", got, want)
			}
			if older := stored.progress; len(older.Plan)+len(older.Targets) > 0 || older.Failure == "" {
				t.Errorf("an older controller reads %+v, want a failure without steps", older)
			}
		})
	}
}
