package releases

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// storedRow has the columns of releaseColumns that hold a release's progress.
type storedRow struct{ progress, states []byte }

func (row storedRow) Scan(into ...any) error {
	*into[0].(*api.Release) = api.Release{Push: 1, State: api.ReleaseRunning}
	*into[2].(*[]byte) = []byte("{}")
	*into[3].(*[]byte) = row.progress
	*into[4].(*[]byte) = row.states
	return nil
}

func (row storedRow) load(t *testing.T) *release {
	t.Helper()
	r, err := scanRelease(row)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (row *storedRow) save(t *testing.T, r *release) (wroteStates bool) {
	t.Helper()
	progress, states, err := r.encode()
	if err != nil {
		t.Fatal(err)
	}
	row.progress = progress
	row.states = append(row.states, states...)
	return states != nil
}

func stateWithImage(node, image string) *lazyState {
	return stateOf(splice.State{
		Node: node, Modules: map[string]string{"web": image}, Resources: []schema.Resource{{ID: "web/run", Image: image}},
	})
}

// describeSteps returns the node, generation, replaced image and target of each step.
func describeSteps(r *release) (steps []string) {
	describe := func(state splice.State) string {
		run, _ := state.Resource("web/run")
		return run.Image + "@" + state.Node
	}
	for _, s := range r.Plan {
		steps = append(steps, fmt.Sprint(s.Node, " ", s.Generation, " ", describe(s.before()), " ", describe(r.Targets[s.Node].state())))
	}
	return steps
}

func newLargeRelease() *release {
	r := &release{Targets: map[string]target{}, Part: part{Large: true}}
	for _, node := range []string{"n1", "n2"} {
		r.Targets[node] = target{State: stateWithImage(node, "new\nline"), Modules: []string{"web"}}
		r.Plan = append(r.Plan, newStep(api.StepReplica, node, "web"))
	}
	return r
}

func TestLargeReleaseWritesItsStatesOnlyWhenItAddsOne(t *testing.T) {
	var row storedRow
	row.save(t, newLargeRelease())

	r := row.load(t)
	r.Plan[0].Generation = 7
	r.Plan[0].Before = stateWithImage("n1", "old")
	if !row.save(t, r) {
		t.Error("the states were not written after a step had replaced one")
	}

	r = row.load(t)
	r.Failure = "unhealthy"
	r.planRestores()
	if row.save(t, r) {
		t.Error("the states were written, although the restore shares that of its step")
	}
	if r.Targets["n1"].State.value != nil {
		t.Error("a target was decoded, although nothing needs it")
	}

	r = row.load(t)
	want := []string{"n1 7 old@n1 new\nline@n1", "n2 0 @ new\nline@n2", "n1 0 old@n1 new\nline@n1"}
	if got := describeSteps(r); !reflect.DeepEqual(got, want) || r.Failure != "unhealthy" {
		t.Errorf("steps = %q and failure = %q, want %q and unhealthy", got, r.Failure, want)
	}
}

func TestReleaseWithAnUnreadableStateIsNotSaved(t *testing.T) {
	var row storedRow
	row.save(t, newLargeRelease())
	row.states = []byte("[]\n[]\n")
	r := row.load(t)
	r.Targets["n1"].state()
	if _, err := r.encodeStates(); err == nil || !strings.Contains(err.Error(), "decode line") {
		t.Errorf("error = %v, want one that names the line", err)
	}
}

func TestLargeReleaseOfThePreviousControllerContinues(t *testing.T) {
	row := storedRow{
		progress: []byte(`{
			"targets": {}, "plan": null, "requested": "packed", "failure": "the controller was replaced by an older one; push again", "part": {"large": true},
			"large": {"targets": {"n1": {"state": 1, "modules": ["web"]}}, "plan": [{"kind": "replica", "node": "n1", "state": "pending"}]}}`),
		states: []byte(`{"node": "n1", "resources": [{"id": "web/run", "type": "container", "image": "new"}]}` + "\n"),
	}
	r := row.load(t)
	want := []string{"n1 0 @ new@n1"}
	if got := describeSteps(r); !reflect.DeepEqual(got, want) || r.Failure != "" || r.Requested != "" {
		t.Errorf("steps = %q, failure = %q, requested = %q, want only the steps %q", got, r.Failure, r.Requested, want)
	}
}
