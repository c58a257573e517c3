package dashboard_test

import (
	"html"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// scale returns the plan for another number of replicas of shop.
func (c *client) scale(replicas string) response {
	return c.fill("/modules/shop/scale", "count-run", "1", "replicas", replicas)
}

func withWorker(m *schema.Manifest) {
	m.Resources = append(m.Resources, schema.Resource{ID: "worker", Type: schema.TypeContainer, Image: m.Resources[0].Image})
}

func TestScaleFormAndLogsKnowEachProcess(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "Open the shop", 0, withWorker))
	m.deploy("shop", 1)
	root := signIn(m.Mesh, "root", admin)
	root.scale("1").wantInvalid("count-worker")
	root.fill("/modules/shop/scale", "count-run", "1", "count-worker", "1", "replicas", "10001").wantInvalid("replicas")
	root.fill("/modules/shop/scale", "count-run", "1", "count-worker", "2", "replicas", "2").wantInvalid("replicas").wantText("leave this at 1")
	root.finish(root.fill("/modules/shop/scale", "count-run", "1", "count-worker", "2", "replicas", "1"))
	root.get("/modules/shop").wantText("worker × 2", "/logs?process=worker.2", "1/1 ready")

	m.locked(func() { // the hosts cannot respond meanwhile
		m.log = []string{"\x1b[31merror\x1b[0m: no mail"}
		root.get("/modules/shop/logs?q=mail").wantText("Waiting for n", "<option>worker<").wantNoText("No line matches", "<option>worker.2")
	})
	root.open("/modules/shop/logs?process=worker&q=error:").await("page", "shop/worker</b> error: no mail")
	root.open("/modules/shop/logs?q=absent").await("page", "No line matches")
	root.get("/modules/shop/logs?process=absent").wantText("could not be read")
}

func TestLongActionsAndLogsReachTheReplicas(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "Open the shop", 0))
	root := signIn(m.Mesh, "root", admin)
	release := func(plan response, wantReady string) {
		t.Helper()
		root.submit(plan).wantStatus(http.StatusSeeOther)
		m.awaitRelease(reconciletest.Do(m.Mesh, api.ReleaseList, api.ReleaseListIn{Module: "shop"}).Releases[0])
		root.open("/modules/shop").await("page", wantReady)
	}
	release(root.get("/modules/shop/deploy"), "1/1 ready")
	root.get("/modules/shop/deploy").wantText("shop is up to date").wantNoText(`id="confirm"`)
	root.scale("4").wantText("no node for 1 of 4 replicas")
	release(root.scale("3"), "3/3 ready")

	wantRestarts := func(want string) {
		t.Helper()
		m.locked(func() {
			if got := strings.Join(m.restarted, " "); got != want {
				t.Errorf("restarted nodes = %q, want %q", got, want)
			}
			m.restarted = nil
		})
	}
	restart := root.get("/modules/shop/restart").wantText("restart shop on n3")
	root.finish(restart)
	root.finish(restart)
	wantRestarts("n1 n2 n3")
	m.locked(func() { m.stuck = "n2" })
	restart = root.get("/modules/shop/restart")
	for range 2 {
		progress := root.submit(restart).wantStatus(http.StatusSeeOther).location()
		root.open(progress).await("page", ">failed<")
		root.get(progress).wantText("failed on n2: shop/run: unhealthy", "no licence", "n3 was skipped", "Try again")
	}
	wantRestarts("n1 n2")

	m.locked(func() { m.log = []string{"\x1b[32mfirst\x1b[0m", markup} })
	logs := root.open("/modules/shop/logs")
	logs.await("page", "n3 shop/run</b> "+html.EscapeString(markup))
	m.locked(func() { m.log = append(m.log, "last") })
	var page string
	for strings.Count(page, "</b> last") < len(nodeNames) {
		page = logs.await("page", "last")
	}
	if strings.Count(page, "</b> first<") != len(nodeNames) || strings.Contains(page, markup) {
		t.Errorf("want each replica's lines once, as plain text:\n%s", page)
	}

	page = root.open("/modules/shop/logs?q=LAST&since=24h&node=n3").await("page", "</b> last")
	if strings.Contains(page, "</b> first") {
		t.Errorf("want only the matching line:\n%s", page)
	}
	root.open("/modules/shop/logs?q=st+LA&node=n2").await("page", "</b> last")
	root.get("/modules/shop/logs?since=x").wantText("since must be a period")

	release(root.scale("0"), "Stopped")
	start := reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false), Reason: "start"})
	m.awaitRelease(start)
	root.get("/modules/shop/releases/" + strconv.FormatInt(start.ID, 10)).wantText("<h3>start shop on n1")
}

func TestLongRestartContinuesOnTheNextController(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "Open the shop", 0))
	m.deploy("shop", 3)
	root := signIn(m.Mesh, "root", admin)
	reached, replaced := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() { // the next controller sends the same command again
		close(reached)
		<-replaced
	})
	m.locked(func() {
		m.onRestart = func(node string) {
			if node == "n2" {
				pause()
			}
		}
	})
	progress := root.submit(root.get("/modules/shop/restart")).wantStatus(http.StatusSeeOther).location()
	<-reached
	m.Stop()
	m.Start()
	close(replaced)
	reconciletest.Until(t, "the controller is ready", m.Host.Ready)
	(&client{t, m.Handler(), root.cookies}).open(progress).await("page", ">succeeded<")
	commanded := queryValue[string](m.Mesh, `SELECT string_agg(node, ' ' ORDER BY asked_at) FROM mesh.commands WHERE kind = 'resource.restart'`)
	if want := "n1 n2 n3"; commanded != want {
		t.Errorf("nodes of the commands = %q, want %q", commanded, want)
	}
}

func TestDeployerMayScaleButNotPlace(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "Open the shop", 0))
	deployers := []*client{
		signIn(m.Mesh, "deployer", api.Grant{Role: "deployer"}), signIn(m.Mesh, "limited", api.Grant{Role: "deployer", Scope: "module/shop"}),
	}
	for _, c := range deployers {
		c.get("/modules/shop/deploy").wantStatus(http.StatusOK).wantText("ask an administrator to run mesh deploy shop").wantNoText(`id="confirm"`)
	}
	m.deploy("shop", 1)
	for i, c := range deployers {
		replicas := strconv.Itoa(i + 2)
		c.get("/modules/shop").wantText(`href="/modules/shop/scale"`)
		c.submit(c.scale(replicas)).wantStatus(http.StatusSeeOther)
		m.awaitRelease(reconciletest.Do(m.Mesh, api.ReleaseList, api.ReleaseListIn{Module: "shop"}).Releases[0])
		c.open("/modules/shop").await("page", replicas+"/"+replicas+" ready")
	}
}
