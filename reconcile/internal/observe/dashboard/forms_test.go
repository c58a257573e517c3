package dashboard_test

import (
	"encoding/json"
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func configurable(m *schema.Manifest) {
	m.Settings = map[string]schema.Setting{
		"currency": {Type: "string", Default: json.RawMessage(`"EUR"`)}, "workers": {Type: "integer", Default: json.RawMessage(`2`)},
	}
	m.OwnSecrets = map[string]schema.OwnSecret{"session": {Shared: true}}
}

// newShop returns a mesh that runs the module shop, and an administrator's browser.
func newShop(t *testing.T, replicas int) (*runningMesh, *client) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "first", time.Hour, configurable))
	m.deploy("shop", replicas)
	return m, signIn(m.Mesh, "root", admin)
}

// finish confirms a plan, and waits until the page of its progress reports success.
func (c *client) finish(plan response) {
	c.t.Helper()
	c.open(c.submit(plan).wantStatus(http.StatusSeeOther).location()).await("page", ">succeeded<")
}

// wantInvalid checks that the page marks one field, and no other.
func (r response) wantInvalid(field string) response {
	r.t.Helper()
	marked := regexp.MustCompile(`name="([^"]*)"[^>]* aria-invalid`).FindAllStringSubmatch(r.content(), -1)
	if r.Code < 400 || len(marked) != 1 || marked[0][1] != field {
		r.t.Errorf("%s: status = %d, marked fields = %q; want a refusal of %s\n%s", r.request, r.Code, marked, field, r.content())
	}
	return r
}

func TestSecretsAppearNowhere(t *testing.T) {
	t.Parallel()
	const secret = "hunter2-s3cret"
	m, root := newShop(t, 2)
	m.Hold(m.commit("shop", "second", time.Minute, func(m *schema.Manifest) { m.OwnSecrets = map[string]schema.OwnSecret{"stripe": {Given: true}} }))
	var seen []response
	for _, plan := range []response{
		root.fill("/modules/shop/config/set", "name", "TOKEN", "value", secret+"\r\n"),
		root.fill("/modules/shop/config/import", "env", "A="+secret+"\r\nexport B='"+secret+"'\r\n"),
		root.fill("/modules/shop/secrets/set", "name", "stripe", "value", secret),
	} {
		applied := root.submit(plan).wantStatus(http.StatusSeeOther)
		seen = append(seen, plan, root.submitWith(plan, "edit", "").wantText("enter them again"), applied, root.get(applied.location()).wantText("is saved"))
	}
	root.finish(root.get("/modules/shop/apply"))
	seen = append(seen,
		root.fill("/modules/shop/config/set", "name", "TOKEN="+secret).wantInvalid("name"),
		root.fill("/modules/shop/config/set", "name", "not a name", "value", secret).wantInvalid("name").wantText(`value="not a name"`),
		root.fill("/modules/shop/config/import", "env", "A=1\nB=\""+secret).wantInvalid("env").wantText("line 2"),
		root.fill("/modules/shop/secrets/set", "name", "stripe", "value", strings.Repeat(secret, 6000)),
		root.fill("/backups/target", "location", "relative", "key", secret, "secret-key", secret).wantInvalid("location"),
		root.fill("/backups/target", "location", "https://a:"+secret+"@s3.example/b", "key", secret).wantInvalid("location"),
		root.fill("/modules/shop/config/set", "name", "TOKEN").wantInvalid("value"),
		root.fill("/backups/target", "location", "/mnt/backups", "key", secret).wantInvalid("key"),
		root.get("/modules/shop/settings").wantText("variable-TOKEN", "variable-A", "variable-B", "secret-stripe").wantNoText("not yet", ">not deployed<"),
		root.get("/events"), root.get("/audit").wantText("config/change", "secrets/give"),
	)
	for _, page := range seen {
		if page.wantNoText(secret); strings.Contains(page.location(), secret) {
			t.Errorf("%s: the secret is in the redirect %s", page.request, page.location())
		}
	}
	if n := queryValue[int](m.Mesh, `
SELECT count(*) FROM (SELECT a::text FROM mesh.audit_records a UNION ALL SELECT o::text FROM mesh.outbox o) AS rows (t) WHERE strpos(t, $1) > 0`, secret); n > 0 {
		t.Errorf("%d audit records and events contain the secret", n)
	}
}

func TestFormInputReachesTheConfirmationUnchanged(t *testing.T) {
	t.Parallel()
	m, root := newShop(t, 1)
	plan := root.fill("/modules/shop/config/set", "name", "BANNER", "value", markup+"\r\n  second line\r\n", "plain", "on").wantText(html.EscapeString(markup))

	signIn(m.Mesh, "other", admin).submit(plan).wantStatus(http.StatusBadRequest).wantText("an earlier session")
	_, form := plan.form()
	root.do(t.Context(), http.MethodPost, "/modules/shop/config/import", form).wantStatus(http.StatusBadRequest)
	otherController := &client{t, m.Handler(), root.cookies}
	otherController.submit(plan).wantStatus(http.StatusSeeOther)

	variables := reconciletest.Do(m.Mesh, api.ConfigList, api.ConfigRef{Module: "shop"}).Variables
	if want := markup + "\n  second line\n"; len(variables) != 1 || variables[0].Value != want {
		t.Errorf("config = %+v, want BANNER=%q", variables, want)
	}
	root.get("/modules/shop/settings").wantText(html.EscapeString(markup), ">not deployed<").wantNoText(markup)
	root.confirm(root.get("/modules/shop/config/unset?name=BANNER")).wantText("changes no container")
	root.get("/modules/shop/settings").wantText("No variables")
}

func TestRefusedFormsKeepTheirInput(t *testing.T) {
	t.Parallel()
	_, root := newShop(t, 1)
	for _, test := range []struct {
		path, invalid string
		fields        []string
	}{
		{"/modules/shop/settings/change", "setting-workers", []string{"setting-currency", markup, "setting-workers", "many"}},
		{"/modules/shop/domains/add", "host", []string{"host", markup}},
		{"/domains/default", "domain", []string{"domain", markup}},
		{"/domains/acme", "agreed", []string{"directory", "https://acme.example/directory", "email", markup}},
		{"/backups/schedule", "zone", []string{"schedule", "0 3 * * *", "zone", markup, "last", "1", "daily", "0", "weekly", "0", "monthly", "0"}},
		{"/invite-node", "minutes", []string{"name", markup, "minutes", "9999"}},
		{"/invite-node", "name", []string{"name", markup, "minutes", "5"}},
		{"/people/invite", "role", []string{"name", markup, "role", "nothing"}},
		{"/people/invite", "name", []string{"name", markup, "role", "viewer"}},
		{"/people/invite", "scope", []string{"name", "guest", "role", "viewer", "scope", markup}},
		{"/people/roles/put", "name", []string{"name", "admin", "actions", "mesh:*:read", "summary", markup}},
		{"/people/roles/put", "actions", []string{"name", "helper", "actions", "mesh:nothing:read", "summary", markup}},
	} {
		root.fill(test.path, test.fields...).wantInvalid(test.invalid).wantText(html.EscapeString(markup)).wantNoText(markup)
	}
}

func TestSettingsStopAndStart(t *testing.T) {
	t.Parallel()
	m, root := newShop(t, 2)
	show := func() api.ModuleDetail {
		return reconciletest.Do(m.Mesh, api.ModuleShow, api.ModuleRef{Module: "shop"})
	}
	root.finish(root.fill("/modules/shop/settings/change", "setting-workers", "8").wantText("set workers").wantNoText("set currency"))
	if got := show(); len(got.Settings[0].Values) != 0 || len(got.Settings[1].Values) != 2 || got.Replicas.Wanted != 2 {
		t.Errorf("settings = %+v with %d replicas, want workers on 2", got.Settings, got.Replicas.Wanted)
	}
	root.get("/modules/shop/settings/change").wantText(`value="8"`)
	root.finish(root.fill("/modules/shop/settings/change"))
	if got := show().Settings[1].Values; len(got) != 0 {
		t.Errorf("workers = %v, want the default", got)
	}

	root.finish(root.get("/modules/shop/stop"))
	root.get("/modules/shop").wantText("Stopped", "/modules/shop/start").wantNoText("/modules/shop/stop")
	root.finish(root.get("/modules/shop/start"))
	root.get("/modules/shop").wantText("2/2 ready")
}

func TestRemovalNeedsTheNameTyped(t *testing.T) {
	t.Parallel()
	m, root := newShop(t, 1)
	plan := root.fill("/modules/shop/remove")
	root.submit(plan).wantInvalid("typed")
	root.submitWith(plan, "typed", "Shop").wantInvalid("typed")
	root.get("/modules/shop").wantText("1/1 ready")

	progress := root.submitWith(plan, "typed", "shop").wantStatus(http.StatusSeeOther).location()
	root.open(progress).await("page", ">succeeded<")
	signIn(m.Mesh, "other", api.Grant{Role: "admin", Scope: "module/docs"}).get(progress).wantStatus(http.StatusForbidden)
	if left := reconciletest.Do(m.Mesh, api.AssignmentList, api.None{}).Assignments; len(left) != 0 {
		t.Errorf("assignments = %+v, want none", left)
	}
}

func TestRemovalRefusesADeployUntilItIsCancelled(t *testing.T) {
	t.Parallel()
	m, root := newShop(t, 1)
	returns := make(chan struct{})
	m.locked(func() { m.onApply = func() { <-returns } }) // the node is slow to remove the replica
	progress := root.open(root.submitWith(root.fill("/modules/shop/remove", "delete-data", "on"), "typed", "shop").location())
	reconciletest.Until(t, "the module is unassigned", func() bool { return len(reconciletest.Do(m.Mesh, api.AssignmentList, api.None{}).Assignments) == 0 })
	root.get("/modules/shop/deploy").wantStatus(http.StatusConflict).wantText("during the removal of shop")
	root.confirm(root.get("/modules/shop/cancel-removal")).wantText("no data was deleted")
	progress.await("page", ">cancelled<")
	close(returns)
	root.finish(root.get("/modules/shop/deploy"))
}

func TestLongDrainMovesReplicasAndUncordonAllowsThemAgain(t *testing.T) {
	t.Parallel()
	m, root := newShop(t, 2)
	nodes := func() (names []string) {
		for _, replica := range reconciletest.Do(m.Mesh, api.ModuleShow, api.ModuleRef{Module: "shop"}).Replicas.Nodes {
			if replica.State == api.ReplicaReady {
				names = append(names, replica.Node)
			}
		}
		return names
	}
	drained := nodes()[0]
	root.finish(root.get("/nodes/" + drained + "/drain").wantText("module shop moves to"))
	if got := nodes(); len(got) != 2 || slices.Contains(got, drained) {
		t.Errorf("ready replicas = %v, want two that are not on %s", got, drained)
	}
	root.get("/nodes/"+drained).wantText("Cordoned", "Nothing runs here")
	root.confirm(root.get("/nodes/" + drained + "/uncordon")).wantNoText("Cordoned")
	root.confirm(root.get("/nodes/" + drained + "/cordon")).wantText("Cordoned")
}

func issuedText(page response) string {
	page.t.Helper()
	_, text, _ := strings.Cut(page.wantStatus(http.StatusOK).wantText(`id="issued"`).content(), `id="issued"`)
	return html.UnescapeString(text[strings.Index(text, ">")+1 : strings.Index(text, "</pre>")])
}

func TestInvitedPersonSignsInWithTheirRole(t *testing.T) {
	t.Parallel()
	m, root := newShop(t, 1)
	for _, path := range []string{"/people/invite", "/people/grant"} {
		root.fill(path, "name", "guest", "role", "deployer", "scope", "shop").wantText("invalid scope").wantNoText(`id="confirm"`)
	}
	plan := root.fill("/people/invite", "name", "guest", "role", "deployer", "scope", "module/shop")
	links := make([]string, 3)
	var clicks sync.WaitGroup
	for i := range links {
		clicks.Go(func() { links[i] = issuedText(root.submit(plan)) })
	}
	clicks.Wait()
	if len(slices.Compact(slices.Clone(links))) != 1 {
		t.Fatalf("three clicks issued %q, want one link", links)
	}
	guest := &client{t: t, handler: m.Handler()}
	guest.acceptInvitation(links[0])
	guest.get("/modules/shop").wantText("/modules/shop/stop").wantNoText("/people")
	guest.get("/modules/shop/settings").wantNoText("/config/set")

	root.confirm(root.fill("/people/roles/put", "name", "configurer", "actions", "mesh:config:*"))
	root.confirm(root.fill("/people/grant", "name", "guest", "role", "configurer"))
	guest.get("/modules/shop/settings").wantText("/config/set")

	reconciletest.Do(m.Mesh, api.OperatorRenew, api.OperatorTokenIn{Name: "guest", Days: 7})
	guest.acceptInvitation(issuedText(root.submit(root.get("/people/link?name=guest"))))
	if !queryValue[bool](m.Mesh, `SELECT coalesce(expires < now() + interval '8 days', false) FROM mesh.operators WHERE name = 'guest'`) {
		t.Error("a new sign-in link extended the operator's access")
	}
	root.confirm(root.get("/people/remove?name=guest")).wantNoText("operator-guest")
	guest.get("/").wantStatus(http.StatusSeeOther)
}
