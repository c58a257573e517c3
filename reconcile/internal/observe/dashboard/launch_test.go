package dashboard_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const launchedCompose = `services:
  web:
    image: nginx:1
    ports: ["8080:80"]
    environment: {LICENCE: "${LICENCE:?}", KEY: "${KEY}"}
    volumes: ["/etc/timezone:/etc/timezone:ro"]
`

const launchedGrant = "grant-read%3A%2Fetc%2Ftimezone"

func startCatalogue(m *reconciletest.Mesh) {
	dir := m.T.TempDir()
	key, err := catalogue.LoadKey(filepath.Join(dir, "key"))
	if err != nil {
		m.T.Fatal(err)
	}
	service, err := catalogue.New(m.Pool, catalogue.Config{
		Poll: time.Hour, Key: key, Source: source.Config{Dir: filepath.Join(dir, "work")}, Log: slog.New(slog.NewTextHandler(&m.Logged, nil)),
	})
	if err != nil {
		m.T.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := service.Run(ctx); err != nil {
			m.T.Error(err)
		}
	})
	m.T.Cleanup(func() { cancel(); running.Wait() })
	reconciletest.Until(m.T, "the catalogue starts", func() bool {
		return reconciletest.Do(m, api.ModuleBehind, api.None{}).Catalogue.State == api.CatalogueOK
	})
}

// servePrivately returns the URL of a repository with a Compose file, which needs a token.
func servePrivately(t *testing.T, token string) string {
	repo := testenv.Git(t)
	repo.Write("compose.yaml", launchedCompose)
	repo.Commit("first")
	backend, _ := url.Parse(repo.URL())
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: backend.Scheme, Host: backend.Host})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != token {
			http.Error(w, "unknown token", http.StatusUnauthorized)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL + backend.Path
}

// postPairs sends a form. pairs holds names and values.
func (c *client) postPairs(path string, form url.Values, pairs ...string) response {
	for i := 0; i < len(pairs); i += 2 {
		form.Set(pairs[i], pairs[i+1])
	}
	return c.do(c.t.Context(), http.MethodPost, path, form)
}

func (c *client) confirmWith(plan response, pairs ...string) response {
	action, form := plan.form()
	return c.postPairs(action, form, pairs...)
}

func (r response) wantMarked(field string) response {
	r.t.Helper()
	_, marked, _ := strings.Cut(r.content(), `id="field-`+field+`"`)
	if tag, _, _ := strings.Cut(marked, ">"); !strings.Contains(tag, `aria-invalid="true"`) {
		r.t.Errorf("%s: the field %s is not marked in:\n%s", r.request, field, r.content())
	}
	return r.wantStatus(http.StatusBadRequest).wantNoText("canary")
}

func TestLaunchOfAPrivateRepositoryAsksForWhatItLacks(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	startCatalogue(m)
	startInspector(m)
	root, address := signIn(m, "root", admin), servePrivately(t, "canary-token")
	review := func(token string) response {
		return root.postPairs("/new", url.Values{}, "url", address, "name", "shop", "password", token, "variables", "KEY=canary-key")
	}
	review("canary-wrong").wantMarked("password").wantText(`value="`+address+`"`, `value="shop"`, " open>")
	plan := review("canary-token").wantStatus(http.StatusOK).wantText("web (port 80)", "KEY, LICENCE", "Grant read:/etc/timezone").wantNoText("canary")

	root.confirmWith(plan, launchedGrant, "on").wantMarked("variable-LICENCE")
	root.confirmWith(plan, "variable-LICENCE", "canary-licence").wantMarked(launchedGrant)
	if list := reconciletest.Do(m, api.RepositoryList, api.None{}); len(list.Repositories) > 0 {
		t.Fatalf("repositories after the refusals = %v, want none", list.Repositories)
	}
	confirm := func() string {
		return root.confirmWith(plan, "variable-LICENCE", "canary-licence", launchedGrant, "on").wantStatus(http.StatusSeeOther).location()
	}
	progress := confirm()
	if again := confirm(); again != progress {
		t.Errorf("the second submission leads to %s, want %s", again, progress)
	}
	streamed := root.open(progress).await("page", "building shop")
	root.get(progress).wantText("building shop", "The build is queued")
	if n := queryValue[int](m, `SELECT count(*) FROM mesh.builds`); n != 1 {
		t.Errorf("builds = %d, want 1", n)
	}
	if config := reconciletest.Do(m, api.ConfigList, api.ConfigRef{Module: "shop"}); len(config.Variables) != 2 {
		t.Errorf("config = %v, want KEY and LICENCE", config)
	}
	audited := queryValue[string](m, `SELECT string_agg(r::text, ' ') FROM mesh.audit_records r`)
	for place, text := range map[string]string{"URL": progress, "stream": streamed, "log": m.Logged.String(), "audit log": audited} {
		if strings.Contains(text, "canary") {
			t.Errorf("the %s has a secret: %s", place, text)
		}
	}

	takeover := root.postPairs("/new/compose", url.Values{}, "name", "shop", "compose", "services: {web: {image: 'nginx:1', environment: [KEY=canary]}}")
	takeover.wantText("shop exists, and comes from "+address, "WEB_KEY").wantNoText("canary")
	root.confirmWith(takeover, "typed", "other").wantStatus(http.StatusBadRequest).wantText("That is not the name")
}

func TestRefusedLaunchMarksTheField(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	startInspector(m)
	root := signIn(m, "root", admin)
	for _, test := range []struct {
		path, field, message string
		input                []string
	}{
		{"/new", "url", "repository on a server", []string{"url", "/etc"}},
		{"/new", "url", "repository on a server", []string{"url", "file:///etc"}},
		{"/new", "url", `value="https://git.invalid/shop"`, []string{"url", "https://me:canary@git.invalid/shop"}},
		{"/new", "url", `value="https://git.invalid/shop"`, []string{"url", "https://git.invalid/shop?token=canary"}},
		{"/new", "host-keys", "so that Mesh can verify it", []string{"url", "git@git.invalid:shop", "key", "canary"}},
		{"/new/compose", "variables", "unterminated", []string{"variables", `KEY="canary`}},
		{"/new/compose", "name", "own modules", []string{"name", "controller"}},
		{"/new/compose", "name", "&lt;b&gt;", []string{"name", "<b>"}},
		{"/new/compose", "port", "between 1 and 65535", []string{"port", "70000"}},
		{"/new/compose", "compose", "compose.yaml:7: services.web.restart", []string{"compose", launchedCompose + "    restart: sometimes\n"}},
		{"/new/compose", "compose", "compose.yaml", []string{"compose", "services: {web: {environment: {KEY: 'canary}}}"}},
	} {
		root.postPairs(test.path, url.Values{"name": {"shop"}, "compose": {launchedCompose}}, test.input...).wantMarked(test.field).wantText(test.message)
	}

	workspace := testenv.Git(t)
	workspace.Write("package.json", `{"workspaces": ["apps/*"]}`)
	for _, app := range []string{"admin", "web"} {
		workspace.Write("apps/"+app+"/package.json", `{"scripts": {"build": "next build"}, "dependencies": {"next": "16", "pg": "8"}}`)
	}
	workspace.Commit("first")
	root.postPairs("/new", url.Values{}, "url", workspace.URL()).wantMarked("app").wantText("apps/admin, apps/web")
	root.postPairs("/new", url.Values{}, "url", workspace.URL(), "app", "apps/web").wantText("apps/web/package.json: Next.js", "<dt>Check</dt>")
}

func TestLaunchNeedsThePermissionToGrant(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	startInspector(m)
	newLink(m, "root", admin)
	execSQL(m, `INSERT INTO mesh.roles (name, summary, actions) VALUES ('launcher', '', $1)`, []string{
		"mesh:*:read", "mesh:repositories:*", "mesh:snapshots:write", "mesh:config:write", "mesh:builds:*", "mesh:reservations:write", "mesh:delivery:push",
	})
	signIn(m, "launcher", api.Grant{Role: "launcher"}).postPairs("/new/compose", url.Values{}, "name", "shop", "compose", launchedCompose).
		wantText("which you may not grant: read:/etc/timezone").wantNoText(`id="confirm"`, launchedGrant)

	deployer := signIn(m, "deployer", api.Grant{Role: "deployer"})
	deployer.get("/").wantNoText("/new")
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the controller fetched a deployer's URL") }))
	defer server.Close()
	deployer.postPairs("/new", url.Values{}, "url", server.URL+"/shop.git").wantStatus(http.StatusForbidden)
}

func TestEmptyMeshOpensOnNewApplication(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 0)
	root := signIn(m, "root", admin)
	if got := root.get("/").wantStatus(http.StatusSeeOther).location(); got != "/new" {
		t.Errorf("location = %s, want /new", got)
	}
	root.do(t.Context(), http.MethodGet, "/", nil, "Referer", "https://mesh.example/new").wantStatus(http.StatusOK).wantText("ingress", "New application")
	signIn(m, "viewer", api.Grant{Role: "viewer"}).get("/").wantStatus(http.StatusOK)
	m.Source("shop", "1")
	root.get("/").wantStatus(http.StatusOK)
}

// startHeldBuilder starts a builder that waits for each build's result.
func (m *runningMesh) startHeldBuilder() chan<- schema.Result {
	results := make(chan schema.Result)
	m.Builder("n1", func(work reconciletest.Work) *schema.Result {
		work.Say(schema.PhaseBuild, "compiling <main>")
		select {
		case result := <-results:
			return &result
		case <-m.T.Context().Done():
			return nil
		}
	})
	m.AwaitReader(bus.Builds)
	return results
}

func TestDeployBuildsIfNeeded(t *testing.T) {
	t.Parallel()
	m := newRunningMesh(t)
	results, root := m.startHeldBuilder(), signIn(m.Mesh, "root", admin)
	// Without a catalogue, a deploy does not wait for a poll.
	silenceCatalogue := func() { execSQL(m.Mesh, `UPDATE catalogue.instances SET led_at = NULL`) }
	deploy := func(subject string, edits ...func(*schema.Manifest)) (schema.Result, string) {
		result := m.commit("shop", subject, 0, edits...)
		silenceCatalogue()
		return result, root.submit(root.get("/modules/shop/deploy").wantText(subject, "Build and deploy")).wantStatus(http.StatusSeeOther).location()
	}
	wantDeployed := func(want string) {
		t.Helper()
		if got := reconciletest.Do(m.Mesh, api.ModuleShow, api.ModuleRef{Module: "shop"}).Deployed.Commit.Subject; got != want {
			t.Errorf("deployed commit = %q, want %q", got, want)
		}
	}

	result, progress := deploy("first")
	stream := root.open(progress)
	stream.await("page", "compiling &lt;main&gt;")
	results <- result
	stream.await("page", "shop is deployed")
	wantDeployed("first")
	root.get("/modules/shop/deploy").wantText("build=yes").wantNoText("Build and deploy") // for a commit that no poll has seen yet
	root.get("/modules/shop/deploy?build=yes").wantText("Build and deploy")
	restarted := &client{t, m.Handler(), root.cookies} // it has nothing in memory
	restarted.get(progress).wantText("shop is deployed", "deploy shop on ", `id="build"`)

	result, progress = deploy("broken")
	restarted.get(progress).wantText("This continues").wantNoText("succeeded")
	result.Outcome, result.Manifest, result.Digest = schema.OutcomeFailed, nil, ""
	result.Error = &schema.BuildError{Reason: "CompileFailed", Message: "undefined: greet"}
	results <- result
	root.open(progress).await("page", "nothing was deployed")
	root.get(progress).wantText("undefined: greet").wantNoText(`id="release"`)

	result, progress = deploy("crashing", crashes("panic: no key"))
	results <- result
	root.open(progress).await("page", "Try again")
	root.get(progress).wantText("panic: no key", "rolled back").wantNoText("shop is deployed")
	wantDeployed("first")

	result, progress = deploy("second")
	results <- result
	root.open(progress).await("page", "shop is deployed")
	result, progress = deploy("overruled")
	m.awaitRelease(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}))
	results <- result
	root.open(progress).await("page", "overruled by the rollback")
	wantDeployed("first")
}

func TestLongBrowserShowsEachStepOfALaunch(t *testing.T) {
	m := newRunningMesh(t)
	startInspector(m.Mesh)
	results, b := m.startHeldBuilder(), newBrowser(t, m.Handler())
	b.visit(newLink(m.Mesh, "ops", admin))
	b.follow("#confirm")
	b.await("Git URL")
	b.do(chromedp.Focus(chromedp.CSS("summary")), chromedp.KeyEvent("\r"))
	b.await("SSH private key")
	b.inspect("new")
	b.follow(`a[href="/new/compose"]`)
	b.do(chromedp.SendKeys(chromedp.ID("field-compose"), launchedCompose), chromedp.SendKeys(chromedp.ID("field-name"), "shop"))
	b.inspect("new-compose")
	b.follow("#review")
	b.await("Grant read:/etc/timezone")
	b.inspect("new-plan")

	result := m.commit("docs", "Describe refunds", time.Hour)
	execSQL(m.Mesh, `UPDATE catalogue.instances SET led_at = NULL`)
	b.visit("/modules/docs/deploy")
	b.follow("#confirm")
	b.await("compiling <main>")
	b.inspect("progress-building")
	results <- result
	b.await("docs is deployed")
	b.inspect("progress-done")
}
