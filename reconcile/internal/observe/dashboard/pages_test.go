package dashboard_test

import (
	"cmp"
	"context"
	"html"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

const markup = `<img src=x onerror=alert(1)>"><script>`

var inlineCode = regexp.MustCompile(`<style|\sstyle="|<script>|<img src=x|ZgotmplZ`)

func TestMarkupStaysText(t *testing.T) {
	t.Parallel()
	m := newSeededMesh(t, 3, 6)
	for _, sql := range []string{
		`UPDATE catalogue.commits SET subject = $1, author = $1`,
		`UPDATE mesh.nodes SET labels = jsonb_build_object($1::text, $1::text)`,
		`UPDATE mesh.builds SET log = $1`,
		`UPDATE mesh.releases SET status = status || jsonb_build_object('message', $1::text, 'reason', $1::text)`,
		`UPDATE mesh.outbox SET data = jsonb_build_object($1::text, $1::text)`,
		`UPDATE mesh.job_runs SET log = $1, message = $1`,
		`UPDATE mesh.command_batches SET reason = $1`,
		`UPDATE mesh.audit_records SET resources = ARRAY['module/' || $1::text]`,
	} {
		execSQL(m.Mesh, sql, markup)
	}
	root := signIn(m.Mesh, "root", admin)
	withUserText := regexp.MustCompile(`^GET /({\$}|nodes|builds|events|audit|approvals|modules/{module}(/releases|/jobs|/runs)?)(/{\w+})?$`)
	for _, r := range m.pages(rolledBackModule) {
		page := root.get(r.path).wantStatus(http.StatusOK)
		if withUserText.MatchString(r.Pattern) {
			page.wantText(html.EscapeString(markup))
		}
		searched := root.get(r.path + "?" + url.Values{"q": {markup}, "environment": {markup}, "state": {markup}}.Encode())
		for _, each := range []response{page, searched} {
			if found := inlineCode.FindString(each.Body.String()); found != "" {
				t.Errorf("%s: the page contains %q", each.request, found)
			}
			if policy := each.Header().Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
				t.Errorf("%s: policy = %q, want a strict one", each.request, policy)
			}
		}
	}
}

func TestHomeListsProblemsFirstWithTheirCause(t *testing.T) {
	t.Parallel()
	root := signIn(reconciletest.Seeded(t, 3, 6), "root", admin)
	home := root.get("/").wantText("3 modules with a problem", "undefined: greet", "run: exited with code 1", "panic: missing DATABASE_URL").content()
	if strings.Index(home, "module-"+rolledBackModule) > strings.Index(home, "module-"+liveModule) {
		t.Errorf("the live module precedes the broken one:\n%s", home)
	}
	root.get("/?health=live").wantText(liveModule).wantNoText(rolledBackModule)
	root.get("/?q="+unbuiltModule).wantText("Not built", "/modules/"+unbuiltModule+"/build").wantNoText(liveModule)
	root.get("/?q=nothing").wantText("No module matches")
}

func TestHomeListsMeshsOwnModulesLastAndHidesUnusedOnes(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 0)
	m.Source("shop", "1")
	m.Source("wireguard", "1")
	root := signIn(m, "root", admin)
	root.get("/").wantText("Show the unused modules", "module-shop").wantNoText("wireguard")
	root.get("/?q=wireguard").wantText("module-wireguard")
	own, included, _ := strings.Cut(root.get("/?all=1").wantText("module-wireguard").content(), "Included with Mesh")
	if !strings.Contains(own, "module-shop") || strings.Contains(own, "module-ingress") || !strings.Contains(included, "module-ingress") {
		t.Errorf("want shop before the heading and ingress after it; before:\n%s\nafter:\n%s", own, included)
	}
	in := api.ModuleOverviewIn{Limit: 1, IncludedLast: true}
	if first := reconciletest.Do(m, api.ModuleOverview, in).Modules[0].Module; first != "shop" {
		t.Errorf("the first page has %s, want shop", first)
	}
}

func TestHomeHidesAModuleWhoseSourceWasRemoved(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 0)
	m.Source("shop", "1")
	m.Hold(reconciletest.Result(reconciletest.Manifest("shop", "1", reconciletest.Current)))
	root := signIn(m, "root", admin)
	root.get("/?q=shop").wantText("/modules/shop/deploy")
	m.SetSourceError("shop", "removed", "")
	root.get("/?health=idle").wantText("Show the unused modules").wantNoText("module-shop")
	root.get("/?all=1").wantText("module-shop").wantNoText("/modules/shop/deploy", "/modules/shop/build")
}

func TestPagesShowNoAddressOfASnapshot(t *testing.T) {
	t.Parallel()
	m := newSeededMesh(t, 3, 6)
	address := upload.URL("10.0.0.5:7404", liveModule)
	execSQL(m.Mesh, `UPDATE catalogue.repositories SET url = $1`, address)
	execSQL(m.Mesh, `UPDATE catalogue.sources SET path = '' WHERE module = $1`, liveModule)
	execSQL(m.Mesh, `UPDATE mesh.builds SET repository = $1`, address)
	root := signIn(m.Mesh, "root", admin)
	root.get("/modules/" + liveModule).wantText("uploaded files")
	for _, page := range m.pages(liveModule) {
		if !strings.Contains(page.path, "/logs") { // which waits for the nodes
			root.get(page.path).wantNoText(upload.PathPrefix)
		}
	}
}

func TestPagingVisitsEveryRowOnce(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 55, 55)
	root := signIn(m, "root", admin)
	next := regexp.MustCompile(`rel="next" href="([^"]*)"`)
	for start, table := range map[string]string{
		"/": "catalogue.sources", "/graph": "catalogue.sources", "/nodes": "mesh.nodes", "/builds": "mesh.builds", "/audit": "mesh.audit_records",
	} {
		seen := map[string]int{}
		for path := start; path != ""; {
			page := root.get(path).wantStatus(http.StatusOK).content()
			for _, row := range regexp.MustCompile(`<(?:tr|li) id="[^"]*"`).FindAllString(page, -1) {
				if seen[row]++; seen[row] > 1 {
					t.Fatalf("%s repeats %s", path, row)
				}
			}
			if path = ""; next.MatchString(page) {
				path = html.UnescapeString(next.FindStringSubmatch(page)[1])
			}
		}
		if want := queryValue[int](m, `SELECT count(*) FROM `+table); len(seen) != want {
			t.Errorf("%s: rows = %d, want %d", start, len(seen), want)
		}
	}
}

func TestBadRequestsGetAnErrorPage(t *testing.T) {
	t.Parallel()
	root := signIn(reconciletest.Seeded(t, 1, 1), "root", admin)
	module := "/modules/" + liveModule
	for _, test := range []struct {
		path   string
		status int
		text   string
	}{
		{"/nowhere", 404, "no page at this address"},
		{"/modules/nothing", 404, "nothing"},
		{"/nodes/nothing", 404, "nothing"},
		{"/builds/nothing", 404, "nothing"},
		{"/graph?module=nothing", 404, "no module nothing"},
		{module + "/releases/x", 404, "no page"},
		{module + "/releases/999", 404, "999"},
		{"/approvals/x/approve", 404, "batch x not found"},
		{"/?page=x", 400, "page must be a whole number"},
		{"/?page=99999999999999999999", 400, "page must be a whole number"},
		{"/?health=x", 400, "health"},
		{"/?q=%00", 400, "valid text"},
		{"/modules/%ff", 400, "valid text"},
		{"/?q=" + strings.Repeat("x", 5000), 400, "at most 4096 bytes"},
		{"/events?before=x", 400, "cursor"},
		{module + "/scale?replicas=-1", 400, "replicas must be a whole number"},
		{module + "/scale?replicas=2", 200, "assigned to its nodes directly"},
		{"/alerts/add?kind=x", 404, "no page"},
		{"/pushes/1", 404, "no page"},
		{"/?page=7", 200, "No module matches"},
	} {
		root.get(test.path).wantStatus(test.status).wantText(test.text)
	}
	root.do(t.Context(), http.MethodPost, module+"/build", nil).wantStatus(400).wantText("the form has no plan")
	root.do(t.Context(), http.MethodPost, module+"/build", url.Values{"plan": {strings.Repeat("x", 1<<20)}}).wantStatus(400).wantText("too large")
	root.get("/healthz").wantStatus(http.StatusOK)
}

func TestStreamSendsChangesAndEndsWhenTheControllerStops(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	stream := signIn(m, "root", admin).open("/nodes")
	stream.await("page", "zone=eu")
	reconciletest.Do(m, api.NodeLabel, api.NodeLabelIn{Node: reconciletest.SeededNode(0), Labels: map[string]string{"zone": "moon"}})
	stream.await("page", "zone=moon")
	m.Host.Leave()
	stream.wantEnd()
}

// measuredPages omits the logs, whose time and queries depend on how soon hosts respond.
func (m seededMesh) measuredPages() (pages []request) {
	for _, r := range m.pages(rolledBackModule) {
		if !strings.HasSuffix(r.path, "/logs") {
			pages = append(pages, r)
		}
	}
	return pages
}

// countQueries returns the lowest of several counts, because a controller's first request can need a few more.
func (c *client) countQueries(path string) int {
	lowest := math.MaxInt
	for range 3 {
		lowest = min(lowest, reconciletest.CountQueries(c.t.Context(), func(ctx context.Context) {
			c.do(ctx, http.MethodGet, path, nil).wantStatus(http.StatusOK)
		}))
	}
	return lowest
}

func TestQueryCountDoesNotGrowWithTheMesh(t *testing.T) {
	t.Parallel()
	counts := map[string]int{}
	// In both meshes the measured node has a failing module, whose output costs one permission check.
	for _, size := range []struct{ nodes, modules int }{{5, 6}, {45, 45}} {
		m := newSeededMesh(t, size.nodes, size.modules)
		root := signIn(m.Mesh, "root", admin)
		for _, r := range m.measuredPages() {
			got := root.countQueries(r.path)
			if small, measured := counts[r.Pattern]; (measured && got > small) || got == 0 {
				t.Errorf("%s: %d queries with %d nodes and modules, and %d with fewer", r.Pattern, got, size.nodes, small)
			}
			counts[r.Pattern] = got
		}
	}
}

func BenchmarkPages(b *testing.B) {
	const size, target = 1000, 300 * time.Millisecond
	m := newSeededMesh(b, size, size)
	root := signIn(m.Mesh, "root", admin)
	for _, r := range append(m.measuredPages(), request{path: "/modules/ingress"}, request{path: "/modules/ingress/terminal"}) { // the ingress has a replica on every node
		b.Run(strings.NewReplacer("GET ", "", "/", "_", "{", "", "}", "", "$", "home").Replace(cmp.Or(r.Pattern, r.path))[1:], func(b *testing.B) {
			c := &client{b, root.handler, root.cookies}
			queries := c.countQueries(r.path)
			for b.Loop() {
				c.get(r.path).wantStatus(http.StatusOK)
			}
			mean := b.Elapsed() / time.Duration(b.N)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(mean.Seconds()*1000, "ms")
			b.ReportMetric(float64(queries), "queries")
			if mean > target {
				b.Errorf("%s took %s, want at most %s", r.path, mean, target)
			}
		})
	}
}
