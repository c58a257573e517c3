package host_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestOldContainerStopsFirstIfTwoDoNotFitInMemory(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		availableMiB, sizeMiB int64
		wantOverlap           bool
	}{
		"large on a small node": {700, 950, false},
		"large with room":       {1300, 600, true},
		"small on a full node":  {150, 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, fake := newNodeOnFakeEngine(t, 0)
			var atStart string
			n.config.Fault = func(p host.Point) {
				if p == host.PointStarted {
					atStart = fake.commandsOf("shop")
				}
			}
			n.restartHost()
			n.host.UseMemory(c.availableMiB<<20, c.sizeMiB<<20)
			for _, version := range []string{"1", "2"} {
				web := n.appContainer("shop/web", version)
				web.Routes = []schema.Route{{Host: "shop.test", Redirect: "https://example.test"}}
				n.mustApply(web)
			}
			n.converge()
			warning := n.host.Report(t.Context()).ModuleWarning("shop")
			if c.wantOverlap {
				assertEqual(t, "containers at the start", atStart, "1, 2")
				assertEqual(t, "warning", warning, "")
				return
			}
			assertEqual(t, "containers at the start", atStart, "1 (exited), 2")
			assertContains(t, "warning", warning, "lacks another 950MiB of memory")
		})
	}
}
