package releases_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestPushOfARevertReachesTheNodesThatTheBadVersionHasNot(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	bad := l.push(nodeNames...).Release
	l.build("blog", "1")
	l.wantBehind("n1", "n2", "n3")
	revert := l.push("n1", "n2", "n3").Release
	if overruled := l.finish(bad, api.ReleaseFailed).Parts[0]; overruled.Successor == 0 {
		t.Errorf("the bad version's release = %+v, want it overruled", overruled)
	}
	l.wantParts(l.finish(revert, api.ReleaseSucceeded), "blog succeeded")
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
	l.wantBehind()
}

func TestPushHoldsBackOnlyTheModuleThatIsBeingScaled(t *testing.T) {
	l := newLab(t)
	for _, module := range []string{"blog", "wiki"} {
		l.build(module, "1")
		l.assign(module, "n1", "n2", "n3")
	}
	l.pushAll("blog succeeded, db succeeded, shop succeeded, wiki succeeded")
	scale := l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseScale, Counts: map[string]int{"run": 2}})
	l.build("blog", "2")
	l.build("wiki", "2")
	pushes := l.pushAll("wiki succeeded")
	if held := pushes[2].Blocked; len(held) != 1 || held[0].Module != "blog" || held[0].Reason != "BeingScaled" {
		t.Errorf("held back from n3 = %+v, want blog, which is being scaled", held)
	}
	l.finish(scale, api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
	l.pushAll("blog succeeded")
	l.wantVersions("blog", "n1=2 n2=2 n3=2")
}

func TestLaterWaveDoesNotStart(t *testing.T) {
	l := newPushLab(t)
	reconciletest.Do(l.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "ci", Grants: []api.Grant{{Role: "admin"}}})
	for i, c := range []struct {
		name, message string
		interfere     func()
	}{
		{"its plan has changed", "changed after the plan was shown", func() { l.build("wiki", "2") }},
		{"the token was replaced", "was replaced", func() { reconciletest.Do(l.Mesh, api.OperatorRenew, api.OperatorTokenIn{Name: "ci"}) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			version := fmt.Sprint(i + 2)
			l.build("blog", version)
			out, err := api.DeliveryPush.Do(t.Context(), l.As("ci"), api.PushIn{Plans: l.plans("n1", "n2"), Wave: "1"})
			l.check(err)
			c.interfere()
			l.plans("n2") // waits for its composition
			if push := l.finish(out.Nodes[0].Release, api.ReleaseFailed); !strings.Contains(push.Message, c.message) {
				t.Errorf("message = %q, want %q", push.Message, c.message)
			}
			l.wantVersions("blog", "n1="+version+" n2=1 n3=1")
		})
	}
}

func TestPushRollsBackAModuleWithManyReplicas(t *testing.T) {
	l := newLab(t)
	l.perModule = true
	var nodes []string
	for i := range 18 {
		node := fmt.Sprint("m", i)
		nodes = append(nodes, node)
		l.addNode(node)
	}
	push := func(version, want string) {
		t.Helper()
		l.build("blog", version)
		l.build("wiki", version)
		if version == "1" {
			l.assign("blog", nodes...)
			l.assign("wiki", nodes...)
		}
		id := l.push(nodes...).Release
		wantStoredWith := func(column string, want int) {
			var got int
			l.check(l.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.releases WHERE (`+column+`)::text LIKE '%"resources"%'`).Scan(&got))
			if got != want {
				t.Errorf("%d releases have resources in %s, want %d", got, column, want)
			}
		}
		const storedParts = "ARRAY(SELECT body FROM mesh.parts WHERE digest = ANY(parts) AND body LIKE '%/run%')"
		wantStoredWith("replace("+storedParts+`::text, '\', '')`, 2)
		wantStoredWith("progress", 0)
		l.wantParts(l.runUntil(id, -1), want)
		wantStoredWith("replace("+storedParts+`::text, '\', '')`, 0)
	}
	push("1", "blog succeeded, wiki succeeded")
	for _, plan := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: nodes}).Nodes {
		if plan.Behind {
			t.Errorf("plan = %+v, want the node to have its whole declaration", plan)
		}
	}
	l.broken = "m7 blog=2"
	push("2", "blog rolled-back, wiki succeeded")
	for _, node := range nodes {
		last, err := delivery.LastPushed(t.Context(), l.Pool, node)
		l.check(err)
		if last.Host.Config[schema.ConfigArtifactStore] == nil {
			t.Errorf("%s has lost its access to the registry", node)
		}
		if blog, wiki := l.running[node]["blog/run"], l.running[node]["wiki/run"]; blog != "1" || wiki != "2" {
			t.Errorf("%s runs blog %s and wiki %s, want 1 and 2", node, blog, wiki)
		}
	}
	l.finish(l.start(api.ReleaseIn{Module: "wiki", Kind: api.ReleaseRollback, Batch: "100%"}), api.ReleaseSucceeded)
	if got := l.running["m7"]["wiki/run"]; got != "1" {
		t.Errorf("version of wiki after its rollback = %s, want 1", got)
	}
}

// Each release numbers its own parts, so the newer one must copy those that it inherits.
func TestLargePushThatOverrulesAnotherReturnsToTheLastSuccess(t *testing.T) {
	l := newLab(t)
	l.perModule = true
	var nodes []string
	for i := range 18 {
		nodes = append(nodes, fmt.Sprint("m", i))
		l.addNode(nodes[i])
	}
	l.build("blog", "1")
	l.assign("blog", nodes...)
	l.serve(l.push(nodes...).Release, api.ReleaseSucceeded)

	l.build("blog", "2")
	soaking := l.firstPart(l.pushWith(api.PushIn{SoakSeconds: new(3600)}, nodes...)[0])
	l.serveUntil("the first replica soaks", func() bool {
		steps := l.current(soaking).Steps
		return len(steps) > 0 && strings.Contains(steps[0].Message, "watching")
	})

	l.build("blog", "3")
	l.broken = l.current(soaking).Steps[0].Node + " blog=3"
	l.serve(l.firstPart(l.push(nodes...)), api.ReleaseRolledBack)
	for _, node := range nodes {
		if got := l.declared(node, "blog", "VERSION"); got != "1" {
			t.Errorf("%s has version %q of blog, want 1", node, got)
		}
	}
}
