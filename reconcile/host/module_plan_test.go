package host

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestOnlyAServerThatNeverWorkedIsStoppedQuickly(t *testing.T) {
	routes := []schema.Route{{Port: 80}}
	for name, c := range map[string]struct {
		spec, unproven string
		routes         []schema.Route
		timeout        int
		want           bool
	}{
		"hangs":            {spec: "new", unproven: "new", routes: routes, want: true},
		"passed its check": {spec: "new", routes: routes},
		"restarting":       {spec: "old", unproven: "old", routes: routes},
		"database":         {spec: "new", unproven: "new"},
		"own timeout":      {spec: "new", unproven: "new", routes: routes, timeout: 60},
	} {
		t.Run(name, func(t *testing.T) {
			working := lastGoodResource{Resource: schema.Resource{ID: "m/web", Routes: c.routes}, Spec: "old"}
			p := modulePlan{release: &lastGoodRelease{Resources: []lastGoodResource{working}}}
			p.snapshot.unproven = map[string]string{"m/web": c.unproven}
			labels := map[string]string{engine.LabelModule: "m", engine.LabelID: "web", engine.LabelSpec: c.spec}
			if got := p.mayStopQuickly(engine.Container{Labels: labels, StopTimeout: c.timeout}); got != c.want {
				t.Errorf("mayStopQuickly = %t, want %t", got, c.want)
			}
		})
	}
}
