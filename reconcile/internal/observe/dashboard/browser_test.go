package dashboard_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func provides(name string, port int) func(*schema.Manifest) {
	return func(m *schema.Manifest) { m.Provides = []schema.Provision{{Name: name, Scope: "mesh", Port: port}} }
}

func requires(names ...string) func(*schema.Manifest) {
	return func(m *schema.Manifest) {
		for _, name := range names {
			m.Requires = append(m.Requires, schema.Requirement{Name: name})
		}
	}
}

func crashes(output string) func(*schema.Manifest) {
	return func(m *schema.Manifest) { m.Resources[0].Env = map[string]string{crashVariable: output} }
}

func asShop(m *schema.Manifest) {
	requires("payments", "sql")(m)
	m.Settings = map[string]schema.Setting{"currency": {Type: "string", Description: "Currency of all prices", Default: json.RawMessage(`"EUR"`)}}
	m.Resources = append(m.Resources, schema.Resource{ID: "reindex", Type: schema.TypeJob, Image: m.Resources[0].Image, Schedule: "0 3 1 1 *"})
}

// populate deploys a small product whose modules are in different states.
func (m *runningMesh) populate() {
	const day = 24 * time.Hour
	m.Hold(
		m.commit("postgres", "Raise shared_buffers to 2 GB", 12*day, provides("sql", 5432)),
		m.commit("payments", "Retry declined cards once", 3*day, provides("payments", 7000), requires("sql")),
		m.commit("search", "Rank exact matches first", 5*time.Hour, requires("sql")),
		m.commit("mailer", "Add the receipt template", 2*day, requires("payments")),
		m.commit("docs", "Describe refunds", 4*day),
		m.commit("shop", "Show delivery dates", day, asShop),
	)
	m.deploy("postgres", 1)
	m.deploy("payments", 1)
	m.deploy("search", 2)
	m.deploy("mailer", 1)
	m.deploy("docs", 2)
	m.deploy("shop", 3)
	m.Hold(m.commit("mailer", "Batch outgoing mail", 18*time.Minute, requires("payments")))
	m.commit("docs", "Add a guide to webhooks", 7*time.Minute)
	m.locked(func() {
		m.log = []string{"listening on :8080", "GET /products 200 12ms", "GET /cart 200 4ms", "POST /checkout 303 181ms", "GET /search?q=<b>tea</b> 200 9ms"}
	})
	execSQL(m.Mesh, `
INSERT INTO mesh.usage_history (node, step, slot, at, cpu, memory, disk)
SELECT 'n2', 60, extract(epoch FROM at)::bigint / 60 % 60, at, 1250 + 450 * sin(i / 5.0) + 200 * sin(i * 1.3), (9 - i / 30.0) * 2^30, (46 - i / 50.0) * 2^30
FROM generate_series(1, 59) AS i, date_trunc('minute', now() - i * interval '1 minute') AS at ON CONFLICT DO NOTHING`)
	addJobRuns(m.Mesh)
}

func TestLongBrowserBuildsDeploysAndRollsBack(t *testing.T) {
	m := newRunningMesh(t)
	m.populate()
	results := make(chan schema.Result)
	m.Builder("n1", func(work reconciletest.Work) *schema.Result {
		work.Say(schema.PhaseClone, "cloning "+work.Path)
		work.Say(schema.PhaseBuild, "compiling <main> package")
		select {
		case result := <-results:
			return &result
		case <-t.Context().Done():
			return nil
		}
	})
	m.AwaitReader(bus.Builds)
	b := newBrowser(t, m.Handler())

	b.visit(newLink(m.Mesh, "ops", admin))
	b.inspect("link")
	b.follow("#confirm")
	b.await("Show delivery dates")

	// A new commit appears by itself and moves its row, which keeps the keyboard's focus.
	b.do(chromedp.KeyEvent("/"), chromedp.KeyEvent("sho"), chromedp.Focus(chromedp.CSS("#module-shop h2 a")))
	good := m.commit("shop", "Add gift cards to checkout", 41*time.Minute, asShop)
	b.await("Add gift cards to checkout")
	// chromedp types the slash even though the page cancels its keydown event.
	got := evaluate[string](b, `document.activeElement.textContent + " " + document.getElementById("search").value.replace("/", "")`)
	if got != "shop sho" {
		t.Errorf("focused link and search text = %q, want %q", got, "shop sho")
	}

	b.follow("#module-shop .next")
	b.follow("#confirm")
	b.await("compiling <main> package")
	b.inspect("build")
	results <- good
	b.follow("#deploy")
	b.await("shop on n3")
	b.inspect("plan")
	b.follow("#confirm")
	b.await("succeeded")

	const cause = "panic: read config: STRIPE_KEY is not set"
	m.Hold(m.commit("shop", "Switch to the new card API", 4*time.Minute, asShop, crashes(cause)))
	b.visit("/")
	b.follow("#module-shop .next")
	b.follow("#confirm")
	b.await("Cause")
	b.await(cause)
	b.inspect("release")

	m.commit("search", "Index product reviews", 2*time.Minute, requires("sql"))
	reconciletest.Do(m.Mesh, api.BuildRequest, api.BuildRequestIn{Modules: []string{"search"}})
	b.visit("/")
	b.await("Building")
	if first := evaluate[string](b, `document.querySelector(".modules > li").innerText`); !strings.HasPrefix(first, "shop") || !strings.Contains(first, cause) {
		t.Errorf("first row = %q, want shop with the cause", first)
	}
	b.inspect("home")

	b.follow("#module-shop h2 a")
	b.inspect("module")
	b.follow(`a[href$="/rollback"]`)
	b.await("Show delivery dates")
	b.follow("#confirm")
	b.await("succeeded")
	if got := reconciletest.Do(m.Mesh, api.ModuleShow, api.ModuleRef{Module: "shop"}).Deployed.Commit.Subject; got != "Show delivery dates" {
		t.Errorf("deployed commit = %q, want the first one", got)
	}

	inspectRemainingPages(b, m)

	b.do(chromedp.Click(chromedp.ID("theme")), chromedp.Reload())
	if got := evaluate[string](b, `getComputedStyle(document.documentElement).colorScheme`); got != "dark" {
		t.Errorf("colour scheme after the toggle and a reload = %q, want dark", got)
	}

	reconciletest.Do(m.Mesh, api.SessionRevoke, api.SessionRevokeIn{Operator: "ops"})
	b.await("Your session has ended")
	b.inspect("signin")

	b.visit(reconciletest.Do(m.Mesh, api.SignInInvite, api.OperatorRef{Name: "guest"}).Path)
	b.inspect("invitation")
	b.do(chromedp.SendKeys(chromedp.ID("new-password"), guestPassword), chromedp.SendKeys(chromedp.ID("repeated"), guestPassword))
	b.follow("#confirm")
	b.await("Your password is saved")
	b.inspect("account")
}

func inspectRemainingPages(b *browser, m *runningMesh) {
	reconciletest.Do(m.Mesh, api.NodePruneMany, api.NodePruneManyIn{Nodes: nodeNames, Reason: "disks are filling up"})
	addMachineAndSandbox(m.Mesh, "shop", "the machine did not boot from the network")
	for _, path := range []string{
		"/sandboxes", "/machines",
		"/modules/shop/releases", "/modules/shop/jobs", "/modules/shop/runs/run-shop", "/modules/shop/logs", "/modules/shop/settings",
		"/modules/shop/scale", "/nodes", "/nodes/n2", "/builds", "/graph", "/events", "/audit", "/approvals",
		"/modules/shop/domains", "/modules/shop/data", "/modules/shop/config/set", "/modules/shop/settings/change", "/domains", "/domains/acme",
		"/backups", "/backups/target", "/people", "/invite-node", "/nodes/n2/drain", "/modules/shop/domains/protect",
	} {
		b.visit(path)
		b.inspect(strings.ReplaceAll(path[1:], "/", "-"))
	}
	b.visit("/people/invite")
	b.do(chromedp.SendKeys(chromedp.ID("field-name"), "guest"))
	b.follow("#review")
	b.follow("#confirm")
	b.inspect("issued")
	b.visit("/modules/docs/remove")
	b.follow("#review")
	b.inspect("remove")
	b.do(chromedp.SendKeys(chromedp.ID("typed"), "docs"))
	b.follow("#confirm")
	b.await("succeeded")
	b.inspect("task")

	// Chromium logs an error for the status of an error page, so this one arrives as a live update.
	b.visit("/approvals")
	reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "other", Grants: []api.Grant{admin}})
	reconciletest.Do(m.Mesh, api.OperatorGrant, api.OperatorGrantIn{Name: "ops", Role: "builder"})
	reconciletest.Do(m.Mesh, api.OperatorRevoke, api.OperatorGrantIn{Name: "ops", Grant: admin})
	b.await("Not allowed")
	b.inspect("error")
	b.visit("/")
}
