package releases_test

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// eachWay runs a test for a deploy and for a push. start releases a module, and returns the ID of the module's own release.
func eachWay(t *testing.T, test func(t *testing.T, l *lab, start func(module string, soak int) int64)) {
	t.Run("deploy", func(t *testing.T) {
		l := newPushLab(t)
		test(t, l, func(module string, soak int) int64 { return l.start(api.ReleaseIn{Module: module, SoakSeconds: &soak}) })
	})
	t.Run("push", func(t *testing.T) {
		l := newPushLab(t)
		test(t, l, func(_ string, soak int) int64 {
			return l.firstPart(l.pushWith(api.PushIn{SoakSeconds: &soak}, "n1", "n2", "n3")[0])
		})
	})
}

func (l *lab) current(id int64) api.Release {
	return reconciletest.Do(l.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: id})
}

func (l *lab) lastPushed(node string) schema.Declaration {
	d, err := delivery.LastPushed(l.T.Context(), l.Pool, node)
	l.check(err)
	if d == nil {
		return schema.Declaration{}
	}
	return *d
}

// declared returns a variable of a module's container in a node's last pushed declaration.
func (l *lab) declared(node, module, variable string) string {
	for _, r := range l.lastPushed(node).Resources {
		if r.ID == module+"/run" {
			return r.Env[variable]
		}
	}
	return ""
}

func (l *lab) declaring(module, version string) []string {
	return slices.DeleteFunc(slices.Clone(nodeNames), func(node string) bool { return l.declared(node, module, "VERSION") != version })
}

// silence makes the given nodes look as if they had last reported a minute ago, and the others steady.
func (l *lab) silence(nodes ...string) {
	_, err := l.Pool.Exec(l.T.Context(), `
UPDATE mesh.node_health SET resumed_at = NULL, heard = now() - CASE WHEN node = ANY($1) THEN interval '1 minute' ELSE '0' END`, append([]string{}, nodes...))
	l.check(err)
}

// serveUntil plays the hosts, including their answers to requests for a report, until a condition holds.
func (l *lab) serveUntil(description string, condition func() bool) {
	l.T.Helper()
	for deadline := time.Now().Add(testenv.Timeout); !condition(); time.Sleep(20 * time.Millisecond) { // the controller runs beside the test
		if time.Now().After(deadline) {
			l.T.Fatalf("timed out waiting until %s\nhosts: %v\nreleases: %+v", description, l.log,
				reconciletest.Do(l.Mesh, api.ReleaseList, api.ReleaseListIn{Active: true}).Releases)
		}
		l.respond()
		var asked []string
		l.check(l.Pool.QueryRow(l.T.Context(), `SELECT ARRAY(SELECT DISTINCT node FROM mesh.declarations WHERE acknowledged_at IS NULL)`).Scan(&asked))
		for _, node := range asked {
			if node != l.down {
				l.apply(l.lastPushed(node))
			}
		}
	}
}

// serve plays the hosts until a release has ended, and checks its state.
func (l *lab) serve(id int64, want string) api.Release {
	l.T.Helper()
	l.serveUntil("the release has ended", func() bool { return l.current(id).Done() })
	l.respond()
	r := l.current(id)
	if r.State != want {
		l.T.Fatalf("release = %+v, want state %s\nhosts: %v", r, want, l.log)
	}
	return r
}

// reportErrors has each host report, for its version of blog, the status that rates has for it. Only a trial has a verdict.
func (l *lab) reportErrors(rates map[string]errorrate.Status) {
	l.editReport = func(r *schema.Report) {
		rate := rates[l.running[r.Node]["blog/run"]]
		rate.Generation = l.lastPushed(r.Node).Trials["blog"].Generation
		if rate.Generation == 0 {
			rate = errorrate.Status{Recent: rate.Recent, Outage: rate.Outage}
		}
		text, err := json.Marshal(map[string]errorrate.Status{"blog": rate})
		l.check(err)
		if r.Inventory == nil {
			r.Inventory = map[string]json.RawMessage{}
		}
		r.Inventory[errorrate.InventoryKey] = text
	}
}

// heldBack returns the reasons for which a push of all nodes holds a module back.
func (l *lab) heldBack(module string) (reasons []string) {
	for _, node := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes {
		for _, b := range node.Blocked {
			if b.Module == module && !slices.Contains(reasons, b.Reason) {
				reasons = append(reasons, b.Reason)
			}
		}
	}
	return reasons
}

func (l *lab) wantHeldBack(module string, want ...string) {
	l.T.Helper()
	if got := l.heldBack(module); !slices.Equal(got, want) {
		l.T.Errorf("%s is held back for %v, want %v", module, got, want)
	}
}

// lastEvent returns the type and data of the newest event about a module's releases.
func (l *lab) lastEvent(module string) (event string, data map[string]any) {
	l.check(l.Pool.QueryRow(l.T.Context(), `
SELECT type, data FROM mesh.outbox WHERE type LIKE 'release.%' AND subject = 'module/' || $1 ORDER BY id DESC LIMIT 1`, module).Scan(&event, &data))
	return event, data
}
