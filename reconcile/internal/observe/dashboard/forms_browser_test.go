package dashboard_test

import (
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// addBackup stores a target, one backup of shop and its run. Package e2e writes and restores real ones.
func addBackup(m *reconciletest.Mesh) {
	execSQL(m, `INSERT INTO mesh.backup_settings (location, recipient, node, policy) VALUES ('/mnt/backups', '', 'n1', $1)`,
		api.BackupPolicy{Keep: api.BackupRetention{Last: 3}})
	execSQL(m, `INSERT INTO mesh.backup_lists VALUES ('shop', $1)`,
		[]api.DataBackup{{ID: "b1", Time: time.Now(), Parts: []api.BackupPart{{Kind: api.PartVolume, Name: "uploads", Node: "n1"}}}})
	execSQL(m, `
INSERT INTO mesh.backup_runs (id, module, kind, requested_by, backup, state, message, progress, started_at, ended_at)
VALUES ('r1', 'shop', 'backup', 'ci', 'b1', 'failed', 'the target is full', '{}', now(), now())`)
}

// tabTo presses Tab until an element has the focus.
func (b *browser) tabTo(selector string) {
	b.t.Helper()
	b.await("Mesh")
	for range 50 {
		if evaluate[bool](b, `document.activeElement.matches('`+selector+`')`) {
			return
		}
		b.do(chromedp.KeyEvent(kb.Tab))
	}
	b.t.Fatalf("Tab does not reach %s in:\n%s", selector, b.text())
}

// activate reaches a link or button by keyboard, presses Enter, and waits for a text of the next page.
func (b *browser) activate(selector, next string) {
	b.t.Helper()
	b.tabTo(selector)
	b.do(chromedp.KeyEvent(kb.Enter))
	b.await(next)
}

func TestLongBrowserFillsFormsByKeyboardAndShowsData(t *testing.T) {
	m, _ := newShop(t, 1)
	addBackup(m.Mesh)
	b := newBrowser(t, m.Handler())
	b.visit(newLink(m.Mesh, "ops", admin))
	b.activate("#confirm", "Modules")

	b.visit("/modules/shop/settings")
	b.activate(`[href$="/config/set"]`, "Set a variable of shop")
	b.tabTo("#field-name")
	b.do(chromedp.KeyEvent("API_KEY" + kb.Tab + "hunter2"))
	b.activate("#review", "Nothing changes until")
	b.activate("#confirm", "The change is saved")
	for _, path := range []string{"/modules/shop/settings", "/modules/shop/data", "/backups", "/backups/shop/r1", "/backups/schedule", "/people/roles/put"} {
		b.visit(path)
		b.inspect("filled" + strings.ReplaceAll(path, "/", "-"))
	}

	b.refused.Store(true)
	b.visit("/modules/shop/domains/add")
	b.tabTo("#field-host")
	b.do(chromedp.KeyEvent("not a host" + kb.Enter))
	b.await("is not a valid host name")
	testenv.Eventually(t, testenv.Timeout, "the refused field has the focus", func() bool {
		return evaluate[bool](b, `document.activeElement.matches("#field-host[aria-invalid]")`)
	}, b.text)
	b.inspect("refused")
}
