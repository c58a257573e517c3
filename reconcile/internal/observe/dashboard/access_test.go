package dashboard_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// posts returns a submission for each action: the confirmation on an administrator's page, or else an empty form.
func (m seededMesh) posts(administrator *client, module string) map[string]url.Values {
	m.T.Helper()
	forms := map[string]url.Values{}
	for _, r := range m.requests(module) {
		if r.method != http.MethodPost || r.Public {
			continue
		}
		path := r.path + "?replicas=0&retry=1&name=approver&host=a.example" // the parameters make plans applicable
		forms[path] = administrator.get(path).hiddenValues()
	}
	return forms
}

func TestViewerCannotChangeAnythingOrReadLogs(t *testing.T) {
	t.Parallel()
	m := newSeededMesh(t, 3, 6)
	viewer, forms, before := signIn(m.Mesh, "viewer", api.Grant{Role: "viewer"}), m.posts(signIn(m.Mesh, "root", admin), rolledBackModule), m.changes()
	for action, form := range forms {
		viewer.get(action).wantStatus(http.StatusForbidden)
		viewer.do(t.Context(), http.MethodPost, action, form).wantStatus(http.StatusForbidden)
	}
	if after := m.changes(); after != before {
		t.Errorf("the mesh has %s, want %s", after, before)
	}
	if n := queryValue[int](m.Mesh, `SELECT count(*) FROM mesh.audit_records WHERE caller = 'viewer' AND outcome = 'FORBIDDEN'`); n != len(forms) {
		t.Errorf("audited refusals = %d, want %d", n, len(forms))
	}
	viewer.get("/modules/" + rolledBackModule + "/logs").wantStatus(http.StatusForbidden)
	viewer.get("/modules/" + rolledBackModule + "/runs/run-" + rolledBackModule).wantStatus(http.StatusForbidden)
	viewer.get("/").wantText("process does not stay up").wantNoText("missing DATABASE_URL")
}

func TestModuleLimitedOperatorCannotReachOtherModules(t *testing.T) {
	t.Parallel()
	m := newSeededMesh(t, 3, 6)
	limited := signIn(m.Mesh, "limited", api.Grant{Role: "deployer", Scope: "module/" + liveModule})
	forms, before := m.posts(signIn(m.Mesh, "root", admin), rolledBackModule), m.changes()
	for action, form := range forms {
		limited.do(t.Context(), http.MethodPost, action, form).wantStatus(http.StatusForbidden)
	}
	if after := m.changes(); after != before {
		t.Errorf("the mesh has %s, want %s", after, before)
	}
	for _, r := range m.pages(rolledBackModule) {
		paths := []string{r.path}
		if strings.Contains(r.Pattern, "{release}") || strings.Contains(r.Pattern, "{run}") { // another module's object, under the operator's own
			paths = append(paths, strings.Replace(r.path, rolledBackModule, liveModule, 1))
		}
		for _, path := range paths {
			page := limited.get(path)
			if (page.Code == http.StatusOK && !strings.Contains(r.Pattern, "{")) || r.Pattern == "GET /{$}" {
				page.wantNoText(rolledBackModule, unbuiltModule, reconciletest.SeededModule(reconciletest.SeededScheduled))
			} else if page.Code != http.StatusForbidden && page.Code != http.StatusNotFound {
				t.Errorf("GET %s: status = %d, want 403 or 404", path, page.Code)
			}
		}
	}
	limited.get("/").wantText(liveModule)
	limited.submit(limited.get("/modules/" + liveModule + "/build")).wantStatus(http.StatusSeeOther)
}

// A link that leads to a refusal should have been hidden.
func TestEveryLinkWorksForEachRole(t *testing.T) {
	t.Parallel()
	for name, grant := range map[string]api.Grant{
		"viewer": {Role: "viewer"}, "builder": {Role: "builder"}, "limited": {Role: "deployer", Scope: "module/" + rolledBackModule},
		"owner": {Role: "admin", Scope: "module/" + rolledBackModule},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newSeededMesh(t, 2, 3)
			c := signIn(m.Mesh, name, grant)
			seen := map[string]bool{"/": true}
			for queue := []string{"/"}; len(queue) > 0; queue = queue[1:] {
				page := c.get(queue[0]).wantStatus(http.StatusOK)
				for _, link := range page.links() {
					if !seen[link] {
						seen[link], queue = true, append(queue, link)
					}
				}
			}
			if want := "/modules/" + rolledBackModule + "/settings"; !seen[want] {
				t.Errorf("no link leads to %s", want)
			}
		})
	}
}

func TestRoutesRequireASession(t *testing.T) {
	t.Parallel()
	m := newSeededMesh(t, 3, 6)
	anonymous := &client{t: t, handler: m.Handler()}
	for _, r := range m.requests(liveModule) {
		if r.Public {
			anonymous.do(t.Context(), r.method, r.path, nil).wantNoText(liveModule)
			continue
		}
		if got := anonymous.do(t.Context(), r.method, r.path, nil).wantStatus(http.StatusSeeOther).location(); !strings.HasPrefix(got, "/signin") {
			t.Errorf("%s: redirected to %s, want /signin", r.Pattern, got)
		}
		anonymous.do(t.Context(), r.method, r.path, nil, "Accept", "text/event-stream").wantText("event: signed-out").wantNoText(liveModule)
	}
	// A session is no API credential, so the API needs no cross-site protection.
	signIn(m.Mesh, "root", admin).do(t.Context(), http.MethodPost, api.ModuleList.Path(), nil).wantStatus(http.StatusUnauthorized)
}

func TestCrossSitePostsFail(t *testing.T) {
	t.Parallel()
	m := newSeededMesh(t, 3, 6)
	root := signIn(m.Mesh, "root", admin)
	forms, before := m.posts(root, rolledBackModule), m.changes()
	for _, r := range m.requests(rolledBackModule) {
		if r.method == http.MethodPost && r.Public {
			forms[r.path] = nil
		}
	}
	for action, form := range forms {
		for _, header := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "https://other.example"}} {
			root.do(t.Context(), http.MethodPost, action, form, header...).wantStatus(http.StatusForbidden).wantText("sent from another site")
		}
	}
	if after := m.changes(); after != before {
		t.Errorf("the mesh has %s, want %s", after, before)
	}
	root.submit(root.get("/modules/"+unbuiltModule+"/build"), "Sec-Fetch-Site", "same-origin").wantStatus(http.StatusSeeOther)
}

func TestSignInLinkWorksOnceAndSignOutEndsTheSession(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	c, link := &client{t: t, handler: m.Handler()}, newLink(m, "root", admin)
	c.get(link) // a mail scanner
	page := c.get(link).wantText("Sign in as root")
	c.cookies = c.submit(page).wantStatus(http.StatusSeeOther).Result().Cookies()
	c.submit(page).wantStatus(http.StatusUnauthorized).wantText("already used")
	c.get("/").wantStatus(http.StatusOK)
	c.do(t.Context(), http.MethodPost, "/signout", nil).wantStatus(http.StatusSeeOther)
	c.get("/").wantStatus(http.StatusSeeOther)
}

func TestRevokedOperatorLosesOpenPages(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 6)
	newLink(m, "root", admin) // one administrator must remain
	deployer := api.Grant{Role: "deployer"}
	c := signIn(m, "leaver", deployer)
	module, plan := c.open("/modules/"+liveModule), c.open("/modules/"+liveModule+"/build")
	module.await("page", "3/3 ready")

	reconciletest.Do(m, api.OperatorRevoke, api.OperatorGrantIn{Name: "leaver", Grant: deployer})
	for _, stream := range []*eventStream{module, plan} {
		if page := stream.await("page", "Not allowed"); strings.Contains(page, "ready") {
			t.Errorf("the page still has data after the role was revoked:\n%s", page)
		}
	}

	reconciletest.Do(m, api.OperatorRemove, api.OperatorRef{Name: "leaver"})
	for _, stream := range []*eventStream{module, plan} {
		stream.await("signed-out", "")
		stream.wantEnd()
	}
}
