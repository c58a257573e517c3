package dashboard_test

import (
	"encoding/json"
	"html"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const composeWithFile = "services:\n  web:\n    image: nginx:1\n    volumes: [./app.conf:/etc/app.conf:ro]\n    environment: {PEM: '${PEM:?}'}\n"

func TestLaunchStoresPastedFilesWithTheirLines(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	startCatalogue(m)
	startInspector(m)
	root := signIn(m, "root", admin)
	boxes := []string{`<textarea id="field-variable-file.app-conf"`, `<textarea id="field-variable-PEM"`}
	root.fill("/new/compose", "name", "shop", "compose", composeWithFile).wantText(boxes...)

	repo := testenv.Git(t) // this catalogue stores no snapshots
	repo.Write("compose.yaml", composeWithFile)
	repo.Commit("first")
	plan := root.fill("/new", "name", "shop", "url", repo.URL()).wantText(boxes...)
	progress := root.confirmWith(plan, "variable-file.app-conf", " key = pa$$word \r\n", "variable-PEM", "a\r\n$b\r\n").wantStatus(http.StatusSeeOther).location()
	root.open(progress).await("page", "building shop")
	for name, want := range map[string]string{"file.app-conf": " key = pa$$word \n", "PEM": "a\n$b\n"} {
		if got := reconciletest.Do(m, api.ConfigGet, api.ConfigGetIn{Module: "shop", Name: name}).Value; got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
}

func TestSettingsFormRetainsSpacesAndLines(t *testing.T) {
	t.Parallel()
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "first", time.Hour, func(m *schema.Manifest) {
		m.Settings = map[string]schema.Setting{"banner": {Type: "string", Default: json.RawMessage(`"a\nb"`)}, "prefix": {Type: "string", Default: json.RawMessage(`""`)}}
	}))
	m.deploy("shop", 1)
	root := signIn(m.Mesh, "root", admin)
	root.finish(root.fill("/modules/shop/settings/change", "setting-banner", "c\r\nd", "setting-prefix", "> "))
	root.get("/modules/shop/settings/change").wantText("\nc\nd</textarea>", `value="`+html.EscapeString("> ")+`"`)
}

func TestFormsRefuseBeforeThePlan(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t, func(c *reconcile.Config) { c.Address = "127.0.0.1" })
	root := signIn(m, "root", admin)
	for _, module := range []string{"shop", "docs"} {
		m.Hold(reconciletest.Result(reconciletest.Manifest(module, "1", func(m *schema.Manifest) { m.Resources[0].Routes = []schema.Route{{Port: 80}} })))
	}
	reconciletest.Do(m, api.DomainAdd, api.Domain{Module: "docs", Host: "taken.localhost"})
	for name, c := range map[string]struct {
		path, message string
		fields        []string
	}{
		"a person's name":   {"/people/invite", "must start with a lower-case letter", []string{"name", "Anna B", "role", "viewer"}},
		"an unknown person": {"/people/grant", "operator nobody not found", []string{"name", "nobody", "role", "viewer"}},
		"a node's name":     {"/invite-node", "must start with a lower-case letter", []string{"name", "Node_1", "minutes", "5"}},
		"a taken host name": {"/modules/shop/domains/add", "docs", []string{"host", "taken.localhost"}},
		"a user's name":     {"/modules/shop/domains/protect", "colon", []string{"user", "a:b", "password", "a long password"}},
		"an event type":     {"/alerts/add?kind=events", "no event has the type", []string{"url", "http://127.0.0.1:1/", "types", "relase.failed"}},
	} {
		t.Run(name, func(t *testing.T) {
			root.fill(c.path, c.fields...).wantText(c.message, `id="review"`).wantNoText(`id="confirm"`, "[a-z]")
		})
	}
	root.fill("/people/invite", "name", "anna", "role", "viewer").wantText(`id="confirm"`)
	if n := queryValue[int](m, `SELECT count(*) FROM mesh.operators WHERE name = 'anna'`); n != 0 {
		t.Errorf("operators that the plan has created = %d, want 0", n)
	}
}

func TestPlanOfAGrantNamesItsSurprises(t *testing.T) {
	t.Parallel()
	_, root := newShop(t, 1)
	for path, name := range map[string]string{"/people/invite": "anna", "/people/grant": "root"} {
		plan := func(role, scope string) response {
			return root.fill(path, "name", name, "role", role, "scope", scope).wantText(`id="confirm"`)
		}
		plan("maintainer", "module/shpo").wantText("there is no module shpo")
		plan("viewer", "node/n9").wantText("there is no node n9")
		plan("maintainer", "").wantText("root on every node")
		plan("maintainer", "module/shop").wantNoText("notice warn")
		plan("viewer", "").wantNoText("notice warn")
	}
}

func TestLongBrowserRetainsAPastedFileUntilTheActionEnds(t *testing.T) {
	m, _ := newShop(t, 1)
	b := newBrowser(t, m.Handler())
	b.visit(newLink(m.Mesh, "ops", admin))
	b.activate("#confirm", "Modules")
	wantPasted := func(want string) {
		t.Helper()
		reconciletest.Until(t, "the page has loaded", func() bool { return evaluate[bool](b, `document.readyState == "complete"`) })
		if got := evaluate[string](b, `document.getElementById("field-env").value`); got != want {
			t.Errorf("pasted text = %q, want %q", got, want)
		}
		if strings.Contains(b.text(), "enter them again") {
			t.Errorf("the page asks for the text again:\n%s", b.text())
		}
	}

	b.refused.Store(true)
	b.visit("/modules/shop/config/import")
	b.do(chromedp.SendKeys(chromedp.ID("field-env"), "A=1\nB='hunter2"))
	b.activate("#review", "line 2")
	wantPasted("A=1\nB='hunter2")
	b.do(chromedp.SendKeys(chromedp.ID("field-env"), "'"))
	b.activate("#review", "Nothing changes until")
	b.activate("#edit", "One NAME=value")
	wantPasted("A=1\nB='hunter2'")
	b.activate("#review", "Nothing changes until")
	b.activate("#confirm", "The change is saved")
	reconciletest.Until(t, "the browser has deleted the text", func() bool { return evaluate[int](b, `sessionStorage.length`) == 0 })
}
