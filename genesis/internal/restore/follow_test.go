package restore

import (
	"context"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/reconcile/api"
)

// lateNode is a controller whose modules are back, and which acts on the report of n2 a few seconds after it arrives.
type lateNode struct{ reports time.Time }

func (c lateNode) run() api.BackupRun {
	step := api.BackupStep{State: api.StepDeferred, Description: "node n2: has not reported; rejoin it"}
	if time.Since(c.reports) > 5*time.Second {
		step = api.BackupStep{State: api.StepDone, Description: "node n2: has reconnected"}
	}
	return api.BackupRun{State: api.RunSucceeded, Steps: []api.BackupStep{step}}
}

func (c lateNode) Post(_ context.Context, path string, _ []byte) ([]byte, error) {
	if !strings.HasSuffix(path, "nodes/list") {
		return json.Marshal(c.run())
	}
	node := api.Node{Name: "n2"}
	if time.Now().After(c.reports) {
		node.LastReport = c.reports
	}
	return json.Marshal(map[string]any{"nodes": []api.Node{node}})
}

func TestFollowerWaitsForARejoinedNodeWithoutAskingForIt(t *testing.T) {
	for name, c := range map[string]struct {
		delay time.Duration
		want  string
	}{
		"it reports":      {time.Minute, api.StepDone},
		"it stays silent": {time.Hour, api.StepDeferred},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out strings.Builder
				controller := lateNode{time.Now().Add(c.delay)}
				f := follower{client: controller, out: &out, began: time.Now(), expected: []string{"n2"}}
				run, err := f.follow(t.Context(), controller.run())
				if err != nil || run.Steps[0].State != c.want {
					t.Errorf("steps = %v with error %v, want %s", run.Steps, err, c.want)
				}
				if strings.Contains(out.String(), "rejoin it") {
					t.Errorf("the progress asks for a rejoin:\n%s", &out)
				}
			})
		})
	}
}

func TestClassifySilentNodes(t *testing.T) {
	began := time.Now()
	nodes := []api.Node{{Name: "n1"}, {Name: "back", LastReport: began.Add(time.Second)}, {Name: "rejoined"}, {Name: "silent"}, {Name: "lost"}}
	for address, want := range map[string]silentNodes{
		"old": {expected: []string{"rejoined", "silent"}, lost: []string{"lost"}},
		"new": {expected: []string{"rejoined"}, stranded: []string{"silent"}, lost: []string{"lost"}},
	} {
		t.Run(address+" address", func(t *testing.T) {
			r := restorer{Installation: &installation.Installation{Node: "n1", Address: address}, state: restoreState{OldAddress: "old", Began: began}}
			r.options.Lost = []string{"lost"}
			r.options.Workstation.Rejoined = []string{"rejoined"}
			if got := r.classifySilentNodes(nodes); !reflect.DeepEqual(got, want) {
				t.Errorf("nodes = %+v, want %+v", got, want)
			}
		})
	}
}
