package dashboard_test

import (
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

const longName = "customer-notifications-staging"

func newAdminBrowser(t *testing.T, m *reconciletest.Mesh) *browser {
	b := newBrowser(t, m.Handler())
	b.visit(newLink(m, "ops", admin))
	b.follow("#confirm")
	return b
}

func TestLongBrowserScalesAProcess(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "Open the shop", time.Hour, withWorker))
	m.deploy("shop", 1)
	b := newAdminBrowser(t, m.Mesh)
	b.follow("#module-shop h2 a")
	b.follow(`a[href$="/scale"]`)
	b.do(chromedp.SetValue(chromedp.ID("field-count-worker"), "3"))
	b.inspect("scale-form")
	b.follow("#review")
	b.follow("#confirm")
	b.await("succeeded")
	b.visit("/modules/shop")
	b.await("worker.3")
	b.inspect("scale-done")
	m.locked(func() { m.log = []string{"sent 12 receipts"} })
	b.follow(`[aria-label="Logs of worker"]`)
	b.await("shop/worker sent 12 receipts")
	b.inspect("logs-worker")
}

func TestLongBrowserPushesAndUndoesAMigration(t *testing.T) {
	m := newShopWithDatabase(t)
	m.Hold(m.commit(longName, "Send receipts", time.Hour))
	m.deploy(longName, 2)
	b := newAdminBrowser(t, m.Mesh)
	pushMigration(b, m)
	undoMigration(b, m)
}

func pushMigration(b *browser, m *runningMesh) {
	m.Hold(m.commit("shop", "Drop the old prices", time.Minute, withDatabase, withWorker, withMigration), m.commit(longName, "Batch mail", time.Minute))
	b.visit("/")
	if evaluate[bool](b, `[...document.querySelectorAll(".name h2 a")].some((a) => a.scrollWidth > a.clientWidth)`) {
		b.t.Error("the home page cuts a module's name")
	}
	b.inspect("push-home")
	b.follow("#push")
	b.await("shop/migrate")
	b.inspect("push-plan")
	resume := m.pauseHosts()
	b.follow("#confirm")
	b.await(longName + " v2")
	b.inspect("push-running")
	resume()
	b.await("Undo")
	b.inspect("push-done")
	m.wantDeployed("shop", "Drop the old prices")
	m.wantDeployed(longName, "Batch mail")
	m.wantDatabase("migrated")
}

func undoMigration(b *browser, m *runningMesh) {
	b.follow(`a[href^="/modules/shop/releases/"]`)
	b.inspect("undo-release")
	b.follow(".undo a")
	b.do(chromedp.SendKeys(chromedp.ID("typed"), "shop"))
	b.inspect("undo-plan")
	b.follow("#confirm")
	b.await("succeeded")
	b.inspect("undo-done")
	m.wantDeployed("shop", "Open the shop")
	m.wantDatabase("original")
}

func TestLongBrowserAddsAnAlertAndShowsPasswords(t *testing.T) {
	m := reconciletest.Seeded(t, 1, 1)
	b := newAdminBrowser(t, m)
	server, received := newChat(t)
	b.follow(`a[href="/alerts"]`)
	b.follow("#add")
	b.do(chromedp.SendKeys(chromedp.ID("field-url"), server+"/hooks/token"), chromedp.SendKeys(chromedp.ID("field-name"), "team-chat"))
	b.inspect("alert-form")
	b.follow("#review")
	b.follow("#confirm")
	b.await("The destination is saved")
	b.follow("#confirm")
	b.await("team-chat accepted the test message")
	b.inspect("alert-tested")
	if got := received.String(); !strings.Contains(got, "ops") {
		t.Errorf("message = %q, want a test by ops", got)
	}

	reconciletest.Do(m, api.RouteProtect, api.RouteProtectIn{Target: liveModule, User: "team", Password: guestPassword})
	b.visit("/modules/" + liveModule + "/domains")
	b.inspect("passwords")
}

func TestLongBrowserShowsARedirectAndWhatAPersonLeaves(t *testing.T) {
	m := reconciletest.Seeded(t, 1, 1)
	b := newAdminBrowser(t, m)
	execSQL(m, `INSERT INTO mesh.domains (host, module, container, is_default, redirect) VALUES ('old.localhost', $1, '', false, 'https://example.org')`, liveModule)
	b.visit("/modules/" + liveModule + "/domains")
	b.await("redirects to https://example.org")
	b.inspect("redirect")

	leaver := signIn(m, "leaver", admin)
	leaver.submit(leaver.fill("/people/invite", "name", "spare", "role", "admin"))
	b.visit("/people/remove?name=leaver")
	b.await("mesh operator rm spare")
	b.inspect("leftovers")
}
