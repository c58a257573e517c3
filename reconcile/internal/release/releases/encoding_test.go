package releases

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

func mustSplit(t *testing.T, d schema.Declaration) parts.Set {
	t.Helper()
	d.Schema = schema.Version
	s, err := parts.Split(d, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func setWithImage(t *testing.T, node, image string) parts.Set {
	t.Helper()
	resource := schema.Resource{ID: "web/run", Image: image, After: []string{"net/up"}}
	return mustSplit(t, schema.Declaration{Node: node, Modules: map[string]string{"web": image}, Resources: []schema.Resource{resource}})
}

// describeSteps returns the node, generation, replaced image and target of each step.
func describeSteps(r *release) (steps []string) {
	for _, s := range r.Plan {
		before, _ := s.Before.Resource("web/run")
		target := r.Targets[s.Node].State
		after, _ := target.Resource("web/run")
		steps = append(steps, fmt.Sprint(s.Node, " ", s.Generation, " ", before.Image, " ", after.Image, "@", target.Node, after.After))
	}
	return steps
}

func newDraftedRelease(t *testing.T) *release {
	r := &release{Targets: map[string]plan.Target{}}
	for _, node := range []string{"n1", "n2"} {
		r.Targets[node] = plan.Target{State: setWithImage(t, node, "new"), Modules: []string{"web"}}
		r.Plan = append(r.Plan, newStep(api.StepReplica, node, "web"))
	}
	r.Plan[0].Generation = 7
	r.Plan[0].Before = setWithImage(t, "n1", "old")
	return r
}

// saveAndLoad also returns the column progress.
func saveAndLoad(t *testing.T, r *release) (*release, string) {
	t.Helper()
	progress, err := r.encode()
	if err != nil {
		t.Fatal(err)
	}
	row := releaseRow{Versions: []byte("{}"), Progress: progress}
	loaded := map[string]*parts.Part{}
	for _, p := range r.parts.all {
		row.Parts = append(row.Parts, p.Digest())
		loaded[p.Digest()] = p
	}
	decoded, err := row.decode(loaded)
	if err != nil {
		t.Fatal(err)
	}
	return decoded, string(progress)
}

func TestReleaseStoresEachPartOnce(t *testing.T) {
	r, progress := saveAndLoad(t, newDraftedRelease(t))
	if strings.Contains(progress, "web/run") || len(r.parts.all) != 3 {
		t.Errorf("progress = %s with %d parts, want no resource, and the two versions and their order", progress, len(r.parts.all))
	}
	r.Failure = "unhealthy"
	r.planRestores()
	r, _ = saveAndLoad(t, r)
	want := []string{"n1 7 old new@n1[net/up]", "n2 0  new@n2[net/up]", "n1 0 old new@n1[net/up]"}
	if got := describeSteps(r); !slices.Equal(got, want) || r.Failure != "unhealthy" || r.Requested != "" || len(r.parts.all) != 3 {
		t.Errorf("steps = %q, failure = %q, requested = %q, want only %q and unhealthy", got, r.Failure, r.Requested, want)
	}
}

func TestPreviousControllerFindsNoStepsInANewRelease(t *testing.T) {
	r := newDraftedRelease(t)
	r.Pushing = &pushProgress{Wave: 1}
	_, progress := saveAndLoad(t, r)
	var seen struct {
		Targets, Pushing   map[string]any
		Plan               []any
		Failure, Requested string
	}
	if err := json.Unmarshal([]byte(progress), &seen); err != nil {
		t.Fatal(err)
	}
	if seen.Targets == nil || len(seen.Targets)+len(seen.Plan)+len(seen.Pushing) > 0 || seen.Failure == "" || seen.Requested == "" {
		t.Errorf("release 0.6 reads %+v, want a drafted release that fails without a change", seen)
	}
}

func TestReleaseOfThePreviousControllerKeepsItsForm(t *testing.T) {
	const state = `{"node": "n1", "modules": {"web": "new"}, "resources": [{"id": "web/run", "image": "new", "after": ["net/up"]}]}`
	const steps = `"plan": [{"kind": "replica", "node": "n1", "state": "pending"}]`
	for name, row := range map[string]releaseRow{
		"small": {Progress: []byte(`{"targets": {"n1": {"state": ` + state + `, "modules": ["web"]}}, ` + steps + `}`)},
		"large": {States: []byte(state + "\n"), Progress: []byte(`{
			"targets": {}, "plan": null, "requested": "packed", "failure": "the controller was replaced", "part": {"large": true},
			"large": {"targets": {"n1": {"state": 1, "modules": ["web"]}}, ` + steps + `}}`)},
	} {
		t.Run(name, func(t *testing.T) {
			row.Versions = []byte("{}")
			r, err := row.decode(nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Plan[0].Before = setWithImage(t, "n1", "old")
			r, progress := saveAndLoad(t, r)
			want := []string{"n1 0 old new@n1[net/up]"}
			if got := describeSteps(r); !slices.Equal(got, want) || r.Failure != "" || r.Requested != "" {
				t.Errorf("steps = %q, failure = %q, requested = %q, want only the steps %q", got, r.Failure, r.Requested, want)
			}
			var seen struct {
				Targets map[string]struct{ State schema.Declaration }
				Plan    []struct{ Before schema.Declaration }
			}
			if err := json.Unmarshal([]byte(progress), &seen); err != nil {
				t.Fatal(err)
			}
			if seen.Targets["n1"].State.Modules["web"] != "new" || seen.Plan[0].Before.Resources[0].Image != "old" {
				t.Errorf("release 0.6 reads %+v, want both versions", seen)
			}
		})
	}
}

func TestReleaseWithAMissingPartIsRefused(t *testing.T) {
	for name, progress := range map[string]string{
		"part":  `{"current": {"targets": {"n1": {"state": [0]}}}}`,
		"state": `{"large": {"targets": {"n1": {"state": 1}}}}`,
	} {
		t.Run(name, func(t *testing.T) {
			_, err := releaseRow{Versions: []byte("{}"), Progress: []byte(progress)}.decode(nil)
			if err == nil || !strings.Contains(err.Error(), "refers to "+name) {
				t.Errorf("error = %v, want one that names the %s", err, name)
			}
		})
	}
}
