package releases

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

func TestRollbackWaitsForGuestToShutDown(t *testing.T) {
	state := mustSplit(t, schema.Declaration{Resources: []schema.Resource{
		vm.Container("legacy", schema.Resource{ID: "legacy/vm"}, schema.DiskImage{}), {ID: "shop/web", StopTimeout: 600},
	}})
	var r release
	r.Targets = map[string]plan.Target{"n1": {State: state}}
	for module, want := range map[string]time.Duration{"legacy": unconfirmedTimeout + time.Minute, "shop": unconfirmedTimeout} {
		s := newStep(api.StepRestore, "n1", module)
		s.Unconfirmed = true
		if got := r.timeout(s); got != want {
			t.Errorf("timeout for %s = %s, want %s", module, got, want)
		}
	}
}
