package machines

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestSetupJoinNeverReplacesAnotherMachine(t *testing.T) {
	t.Parallel()
	blank := server.State{Addresses: []string{"10.0.0.6"}}
	joined := server.State{Addresses: blank.Addresses, JoinedNode: server.Node{Name: "n2"}}
	foreign := joined
	foreign.JoinedNode.Fingerprint = "theirs"
	reported := api.Node{Name: "n2", Address: "10.0.0.6", LastReport: time.Now()}
	for name, c := range map[string]struct {
		machine server.State
		known   api.Node
		want    bool
	}{
		"a new node":               {blank, api.Node{}, true},
		"an interrupted join":      {blank, api.Node{Name: "n2", Address: "10.0.0.6"}, true},
		"a finished join":          {joined, reported, true},
		"a reinstalled machine":    {blank, reported, false},
		"a name that is taken":     {joined, api.Node{Name: "n2", Address: "10.0.0.7"}, false},
		"a node of another mesh":   {joined, api.Node{}, false},
		"its twin in another mesh": {foreign, reported, false},
		"a first server":           {server.State{Started: true}, api.Node{}, false},
	} {
		if err := checkJoinable(c.machine, "ours", "n2", c.known); (err == nil) != c.want {
			t.Errorf("%s: error = %v, want it allowed: %v", name, err, c.want)
		}
	}
}
