package host_test

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// deploy sends a declaration as a release does: a module changes only if its resources do.
func (n *node) deploy(resources ...schema.Resource) {
	n.t.Helper()
	d := n.nextDeclaration(resources...)
	for module := range d.Modules {
		d.Modules[module] = manifestDigest(0)
	}
	d.SetRetries(nil)
	n.signDeclaration(&d)
	check(n.t, n.host.Accept("next", encodeJSON(n.t, d)))
}

func (n *node) convergeInBackground() {
	var pass sync.WaitGroup
	n.t.Cleanup(pass.Wait)
	pass.Go(func() { _, _, _ = n.host.Converge(n.t.Context()) })
}

func (n *node) awaitModuleOutcome(module, want string) {
	n.t.Helper()
	eventually(n.t, module+" is "+want, func() bool { return n.moduleOutcome(module) == want })
}

// hangingCheck returns a health check that passes a number of times, and then never returns.
func hangingCheck(t testing.TB, passes int32) *schema.Health {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if requests.Add(1) > passes {
			<-t.Context().Done()
		}
	}))
	t.Cleanup(server.Close)
	return &schema.Health{HTTP: server.URL, Timeout: 300, Window: 3600, Interval: 300}
}

// hangingModule returns a service whose health check never returns, and one that waits for it.
func hangingModule(t *testing.T) (first, second schema.Resource) {
	first, second = shellService("slow/db", "exec sleep 3600"), shellService("slow/web", "exec sleep 3600")
	first.Health = hangingCheck(t, 0)
	second.After = []string{first.ID}
	return first, second
}

func TestHangingHealthCheckDelaysNoOtherModule(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	db, web := hangingModule(t)
	good, broken := shellService("m/s", "exec sleep 3600"), expectExit(shellService("m/s", "exit 1"))
	other := func(content string) schema.Resource { return fileResource("other/f", "/srv/f", content) }
	n.deploy(db, web)
	n.convergeInBackground()

	n.deploy(db, web, good)
	n.awaitModuleOutcome("m", host.OutcomeApplied)
	n.deploy(db, web, good, other("1"))
	assertEqual(t, "outcome after another module's push", n.moduleOutcome("m"), host.OutcomeApplied)

	n.deploy(db, web, broken, other("1"))
	n.awaitModuleOutcome("m", host.OutcomeRolledBack)
	n.deploy(db, web, broken, other("2"))
	n.awaitModuleOutcome("m", host.OutcomeRolledBack)
	assertEqual(t, "rolled back resources", n.host.Report(t.Context()).Failures().RolledBack, []string{"m/s"})

	n.deploy(db, web, other("2"))
	n.awaitModuleOutcome("m", host.OutcomeApplied)
	n.deploy(db, web, other("3"))
	n.awaitModuleOutcome("m", host.OutcomeApplied)
	assertEqual(t, "outcome of slow", n.moduleOutcome("slow"), "")
}

func TestHangingPeriodicCheckDelaysNoOutcome(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	slow := shellService("slow/s", "exec sleep 3600")
	slow.Health = hangingCheck(t, 1)
	n.mustApply(slow)
	n.restartHost() // makes the check due
	n.deploy(slow, fileResource("m/f", "/srv/f", ""))
	n.convergeInBackground()
	n.awaitModuleOutcome("m", host.OutcomeApplied)
}

func TestFrequentPushesDoNotRestartAnotherModulesUptime(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	n.waits.Uptime = func(schema.Resource) time.Duration { return time.Second }
	db, web := hangingModule(t)
	service := shellService("m/s", "exec sleep 3600")
	n.deploy(service, db, web)
	n.convergeInBackground()
	eventually(t, "m is applied", func() bool {
		n.deploy(service, db, web)
		return n.moduleOutcome("m") == host.OutcomeApplied
	})
}
