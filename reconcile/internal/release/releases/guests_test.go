package releases

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

func TestRollbackWaitsForGuestToShutDown(t *testing.T) {
	var state splice.State
	state.Resources = []schema.Resource{
		vm.Container("legacy", schema.Resource{ID: "legacy/vm"}, schema.DiskImage{}), {ID: "shop/web", StopTimeout: 600},
	}
	var r release
	r.Targets = map[string]target{"n1": {State: stateOf(state)}}
	for module, want := range map[string]time.Duration{"legacy": unconfirmedTimeout + time.Minute, "shop": unconfirmedTimeout} {
		s := newStep(api.StepRestore, "n1", module)
		s.Unconfirmed = true
		if got := r.timeout(s); got != want {
			t.Errorf("timeout for %s = %s, want %s", module, got, want)
		}
	}
}
