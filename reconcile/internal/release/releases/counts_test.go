package releases

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestFailedScaleRevertsOnlyItsOwnCounts(t *testing.T) {
	change := countsChange{Containers: []string{"clock", "web"}, Replaced: &api.ContainerCounts{Copies: map[string]int{"web": 2, "mail": 2}}}
	current := api.ContainerCounts{Copies: map[string]int{"clock": 0, "web": 3, "worker": 2}, Sharing: []string{"web", "worker"}}
	if got, want := fmt.Sprint(change.revert(current)), "{map[web:2 worker:2] [worker]}"; got != want {
		t.Errorf("counts = %s, want %s", got, want)
	}
}
