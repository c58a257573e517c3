package releases_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func usesPort(m *schema.Manifest) { m.Resources[0].Env["DB_PORT"] = "${provision.sql.port}" }

// newMovingLab has a build of db on another port than shop uses.
func newMovingLab(t *testing.T) *lab {
	l := newPushLab(t)
	l.build("shop", "2", usesPort)
	l.pushAll("shop succeeded")
	l.build("db", "2", func(m *schema.Manifest) { m.Provides[0].Port = 6543 })
	return l
}

func (l *lab) wantPort(want string) {
	l.T.Helper()
	for _, node := range []string{"n1", "n2", "n3"} {
		if got := l.declared(node, "shop", "DB_PORT"); got != want {
			l.T.Errorf("shop on %s uses port %s, want %s", node, got, want)
		}
	}
}

// wantBehindModules checks that status and behind name the same modules.
func (l *lab) wantBehindModules(want ...string) {
	l.T.Helper()
	l.plans(nodeNames...) // waits for the compositions
	var inStatus, inBehind []string
	for _, health := range reconciletest.Do(l.Mesh, api.SystemStatus, api.None{}).Health {
		if health.Behind {
			inStatus = append(inStatus, health.Module)
		}
	}
	for _, node := range reconciletest.Do(l.Mesh, api.ModuleBehind, api.None{}).Nodes {
		inBehind = append(inBehind, node.Modules...)
	}
	slices.Sort(inBehind)
	if inBehind = slices.Compact(inBehind); !slices.Equal(inStatus, want) || !slices.Equal(inBehind, want) {
		l.T.Errorf("behind in the status: %v; in the list: %v; want %v", inStatus, inBehind, want)
	}
}

func TestConsumerKeepsTheAddressOfAFailedProvider(t *testing.T) {
	l := newMovingLab(t)
	l.wantBehindModules("db", "shop")
	l.broken = "n4 db=2"
	l.pushAll("db rolled-back, shop failed")
	l.build("blog", "2")
	l.pushAll("blog succeeded")
	l.wantPort("5432")
	l.wantHeldBack("shop")
	l.wantBehindModules("db")

	l.broken = ""
	plans := map[string]string{}
	for _, node := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Behind: true, Retry: true}).Nodes {
		plans[node.Node] = node.Hash
	}
	l.serve(reconciletest.Do(l.Mesh, api.DeliveryPush, api.PushIn{Plans: plans, Retry: true, Wave: "1"}).Nodes[0].Release, api.ReleaseSucceeded)
	l.wantPort("6543")
	l.wantBehindModules()
}

func TestConsumerIsDeployedWithTheAddressThatRuns(t *testing.T) {
	l := newMovingLab(t)
	l.build("shop", "3", usesPort)
	plan := reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: []string{"n1"}}).Nodes[0]
	if len(plan.Blocked) != 1 || plan.Blocked[0].Reason != "AwaitsProvider" {
		t.Errorf("a push without the provider's node holds back %+v, want shop", plan.Blocked)
	}
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=3 n2=3 n3=3")
	l.wantPort("5432")
}

func TestProviderWithANewAddressFailsWithItsConsumer(t *testing.T) {
	l := newMovingLab(t)
	l.build("shop", "3", usesPort)
	l.broken = "n1 shop=3"
	l.pushAll("db rolled-back, shop rolled-back")
	l.wantVersions("db", "n4=1")
	l.wantPort("5432")
	l.wantHeldBack("db", "AwaitsConsumer")

	l.build("shop", "4", usesPort)
	l.pushAll("db succeeded, shop succeeded")
	l.wantPort("6543")
}

func TestRemovalWaitsForTheModuleThatReplacesIt(t *testing.T) {
	l := newPushLab(t)
	renamed := func(m *schema.Manifest) { m.Source.Path = "modules/blog" }
	l.build("news", "1", renamed)
	l.assign("news", "n1", "n2", "n3")
	for _, node := range []string{"n1", "n2", "n3"} {
		reconciletest.Do(l.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "blog", Node: node})
	}
	l.broken = "n1 news=1"
	l.pushAll("blog failed, news rolled-back")
	l.wantHeldBack("blog", "AwaitsSuccessor")
	l.wantVersions("blog", "n1=1 n2=1 n3=1")

	l.build("news", "2", renamed)
	l.pushAll("blog succeeded, news succeeded")
	l.wantVersions("blog", "")
	if _, event := l.lastEvent("blog"); event["result"] != "removed" {
		t.Errorf("event = %v, want a removal", event)
	}
}
