package releases_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const movingHost = "www.example.test"

func routesHost(m *schema.Manifest) {
	m.Resources[0].Routes = []schema.Route{{Host: movingHost, Port: 80}}
}

// newRoutedLab has the module old, with a host name, on n1 and n2, and the module new, without one, on the given nodes.
func newRoutedLab(t *testing.T, nodes ...string) *lab {
	l := newPushLab(t)
	l.Hold(reconciletest.Result(reconciletest.Manifest(schema.IngressModule, "1", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: schema.IngressProvision}}
		m.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	})))
	l.assign(schema.IngressModule, "n1", "n2", "n3")
	l.build("old", "1", routesHost)
	l.build("new", "1")
	l.assign("old", "n1", "n2")
	l.assign("new", nodes...)
	l.pushAll("ingress succeeded, new succeeded, old succeeded")
	return l
}

// wantRoutes checks the modules and nodes that were last sent the host name.
func (l *lab) wantRoutes(want string) {
	l.T.Helper()
	var got []string
	l.check(l.Pool.QueryRow(l.T.Context(), `
SELECT ARRAY(SELECT module || '@' || node FROM mesh.routes WHERE host = $1 AND removed_in IS NULL ORDER BY 1)`, movingHost).Scan(&got))
	if strings.Join(got, " ") != want {
		l.T.Errorf("routes of %s = %v, want %s", movingHost, got, want)
	}
}

func (l *lab) wantPlanToHold(module, reason string, nodes ...string) {
	l.T.Helper()
	var blocked []api.Blocked
	for _, plan := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: nodes}).Nodes {
		blocked = append(blocked, plan.Blocked...)
	}
	if !slices.ContainsFunc(blocked, func(b api.Blocked) bool { return b.Module == module && b.Reason == reason }) {
		l.T.Errorf("the plan for %v holds back %+v, want %s for %s", nodes, blocked, module, reason)
	}
}

func TestHostNamePassesToAnotherNodeInOnePush(t *testing.T) {
	l := newRoutedLab(t, "n3")
	l.build("new", "2", routesHost)
	l.wantPlanToHold("new", "HostNameTaken", nodeNames...)

	l.build("old", "2")
	l.wantPlanToHold("new", "HostNameTaken", "n1", "n3")
	if _, err := api.ReleaseStart.Do(t.Context(), l.Mesh, api.ReleaseIn{Module: "new"}); err == nil || !strings.Contains(err.Error(), "belongs to old") {
		t.Errorf("error of deploying the taker alone = %v, want the name to belong to old", err)
	}
	var warnings []api.PlanWarning
	for _, module := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: nodeNames, Modules: true}).Modules {
		warnings = append(warnings, module.Warnings...)
	}
	if !slices.ContainsFunc(warnings, func(w api.PlanWarning) bool { return strings.Contains(w.Message, "requests to that can fail") }) {
		t.Errorf("warnings = %+v, want one of failing requests", warnings)
	}
	pushes := l.pushWith(api.PushIn{Wave: "1"}, nodeNames...)
	l.wantParts(l.runUntil(pushes[0].Release, -1), "new succeeded, old succeeded")
	l.wantRoutes("new@n3")
}

func TestHostNameReturnsIfItsTakerFails(t *testing.T) {
	l := newRoutedLab(t, "n1", "n2", "n3")
	l.build("old", "2")
	l.build("new", "2", routesHost)
	l.broken = "n3 new=2"
	l.pushAll("new rolled-back, old rolled-back")
	l.wantVersions("old", "n1=1 n2=1")
	l.wantRoutes("old@n1 old@n2")
	l.wantPlanToHold("old", "AwaitsSuccessor", nodeNames...)

	l.build("new", "3", routesHost)
	l.pushAll("new succeeded, old succeeded")
	l.wantRoutes("new@n1 new@n2 new@n3")
}

func TestHostNameStaysIfItsHolderFails(t *testing.T) {
	l := newRoutedLab(t, "n3")
	l.build("old", "2")
	l.build("new", "2", routesHost)
	l.broken = "n2 old=2"
	l.pushAll("new rolled-back, old rolled-back")
	l.wantRoutes("old@n1 old@n2")
	l.wantPlanToHold("new", "HostNameTaken", nodeNames...)
}

func TestRenamedModuleTakesItsHostNameAlong(t *testing.T) {
	l := newRoutedLab(t, "n3")
	l.build("renamed", "1", routesHost, func(m *schema.Manifest) { m.Source.Path = "modules/old" })
	l.unassign("old", "n1")
	if _, err := api.AssignmentAdd.Do(t.Context(), l.Mesh, api.AssignIn{Module: "renamed", Node: "n1"}); err == nil {
		t.Error("the assignment succeeded, want it refused while n2 is to keep the name")
	}
	l.unassign("old", "n2")
	l.assign("renamed", "n1", "n2")
	l.check(inventory.CheckRoutes(t.Context(), l.Pool, "renamed")) // as mesh apply does
	l.pushAll("old succeeded, renamed succeeded")
	l.wantRoutes("renamed@n1 renamed@n2")
}

func TestPartnerCannotTakeAHostNameThatStaysOnAnotherNode(t *testing.T) {
	l := newRoutedLab(t, "n3")
	send := func(holderNodes ...string) error {
		partners := hostnames.Partners{"new": {"old": holderNodes}}
		d := schema.Declaration{Node: "n3", Resources: []schema.Resource{{ID: "new/run", Routes: []schema.Route{{Host: movingHost}}}}}
		return l.Pool.Tx(t.Context(), func(tx pgx.Tx) error { return inventory.RecordRoutesOfPartners(t.Context(), tx, d, partners) })
	}
	if err := send("n1"); err == nil || !strings.Contains(err.Error(), "belongs to old") {
		t.Errorf("error without n2 = %v, want the name to belong to old", err)
	}
	l.check(send("n1", "n2"))
}
