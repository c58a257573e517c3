package builds_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestBuildBehindBuildsOnlyChangedModules(t *testing.T) {
	m := newMesh(t)
	for i := range 10 {
		name := fmt.Sprintf("m%d", i)
		m.RecordBuilds(newManifest(name, "1", withCurrentRecipe))
		m.Source(name, "1")
	}
	for _, name := range []string{"m2", "m5", "m7"} {
		m.Source(name, "2")
	}
	var behind []string
	for _, module := range mustCall(m, api.ModuleBehind, api.None{}).Modules {
		behind = append(behind, module.Module)
		if module.Reasons[0].Code != catalogue.SourceChanged {
			t.Errorf("%s: reasons = %v, want SourceChanged", module.Module, module.Reasons)
		}
	}
	if !slices.Equal(behind, []string{"m2", "m5", "m7"}) {
		t.Fatalf("behind = %v, want [m2 m5 m7]", behind)
	}
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		if job.Ref != "" {
			t.Errorf("job ref = %q, want empty", job.Ref)
		}
		if job.Path == "modules/m5" {
			return compileErrorResult(job, "2", "it does not compile")
		}
		return successfulBuildFunc("2")(job)
	})
	out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true})
	states := map[string]string{}
	for _, build := range m.WaitForBuilds(out.Builds) {
		states[build.Path] = build.State
	}
	want := map[string]string{"modules/m2": "built", "modules/m5": "failed", "modules/m7": "built"}
	if fmt.Sprint(states) != fmt.Sprint(want) {
		t.Errorf("states = %v, want %v", states, want)
	}
	left := mustCall(m, api.ModuleBehind, api.None{}).Modules
	if len(left) != 1 || left[0].Module != "m5" || left[0].State != "failed" || !strings.Contains(left[0].Reasons[1].Message, "it does not compile") {
		t.Errorf("behind after building = %+v, want only m5 with its compile error", left)
	}
	if again := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}); len(again.Builds) != 0 {
		t.Errorf("builds without Retry = %v, want none", again.Builds)
	}
	if retried := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true, Retry: true}); len(retried.Builds) != 1 {
		t.Errorf("builds with Retry = %v, want one", retried.Builds)
	}
}

func TestBuildBehindRetriesAfterUnpublishedBase(t *testing.T) {
	m := newMesh(t)
	m.Source("toolchain", "1")
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		result := compileErrorResult(job, "1", "registry.mesh/modules/sdk/image is not published yet")
		result.Error.Reason = schema.ReasonBaseNotPublished
		return result
	})
	for range 2 {
		out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true})
		if ended := m.WaitForBuilds(out.Builds); len(ended) != 1 || ended[0].State != "failed" {
			t.Fatalf("builds = %+v, want one failed build", ended)
		}
	}
}

func TestBuildRejectsBehindWithRepository(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	expectAPIError(m, api.BuildRequest, api.BuildRequestIn{Behind: true, Repository: repository}, api.CodeInvalidInput, "--behind")
	if builds := mustCall(m, api.BuildList, api.BuildListIn{}).Builds; len(builds) != 0 {
		t.Errorf("builds = %v, want none", builds)
	}
}

func TestBuildByRepositoryAndPath(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.Source("api", "1")
	m.StartBuilder("n1", successfulBuildFunc("1"))
	out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: repository, Path: "modules/web"})
	if ended := m.WaitForBuilds(out.Builds); len(ended) != 1 || ended[0].State != "built" || ended[0].Module != "web" {
		t.Fatalf("builds = %+v, want one successful build of web", ended)
	}
	if behind := mustCall(m, api.ModuleBehind, api.None{}).Modules; len(behind) != 1 || behind[0].Module != "api" {
		t.Errorf("behind = %+v, want only api", behind)
	}
	shown := mustCall(m, api.BuildShow, api.BuildShowIn{ID: out.Builds[0].ID[:8]})
	if len(shown.Artifacts) != 1 || shown.Build.Builder != "n1" {
		t.Errorf("build = %+v, want one artifact built on n1", shown)
	}
}

func TestBuildResultsSurviveRestart(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.Source("bad", "1")
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		if job.Path == "modules/bad" {
			return failedResult(job, "no such base image")
		}
		return successfulBuildFunc("1")(job)
	})
	m.WaitForBuilds(mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds)
	m.Stop()
	m.Start()
	states := map[string]string{}
	for _, build := range mustCall(m, api.BuildList, api.BuildListIn{}).Builds {
		states[build.Module] = build.State
		if build.Module == "bad" && (build.Error == nil || build.Error.Reason != "ToolchainFailed" || build.Error.Message != "no such base image") {
			t.Errorf("error = %+v, want the builder's ToolchainFailed error", build.Error)
		}
	}
	if states["web"] != "built" || states["bad"] != "failed" {
		t.Errorf("states = %v, want web built and bad failed", states)
	}
}

func TestEarlyBuildFailureRecordsRepository(t *testing.T) {
	m := newMesh(t)
	m.StartBuilder("n1", func(job schema.Job) *schema.Result { return failedResult(job, "unreachable") })
	out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: "https://nowhere.example/x.git", Path: "a"})
	build := m.WaitForBuilds(out.Builds)[0]
	if build.Repository != "https://nowhere.example/x.git" || build.Path != "a" || build.Module != "" || build.State != "failed" {
		t.Errorf("build = %+v, want a failure with repository and path but no module", build)
	}
}

func TestDuplicateResultsAreIgnored(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	builder := m.StartBuilder("n1", func(schema.Job) *schema.Result { return nil })
	id := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds[0].ID
	r := buildResult(newManifest("web", "1", withCurrentRecipe))
	r.ID = id
	var sent sync.WaitGroup
	for range 5 {
		sent.Go(func() { builder.Answer(r) })
	}
	sent.Wait()
	waitUntil(t, "the first result is recorded", func() bool { return mustCall(m, api.BuildList, api.BuildListIn{}).Builds[0].State == "built" })
	late := *failedResult(schema.Job{ID: id, Repository: r.Repository, Path: r.Path}, "late")
	builder.Answer(late)
	builds := mustCall(m, api.BuildList, api.BuildListIn{}).Builds
	waitUntil(t, "all six results are consumed", func() bool {
		state, err := m.AdminConn().Inspect(t.Context(), bus.BuildResults)
		builds = mustCall(m, api.BuildList, api.BuildListIn{}).Builds
		return err == nil && state.Ready == 0 && builds[0].State != "queued" && builds[0].State != "running"
	})
	var events int
	if err := m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.outbox WHERE type = 'build.published'`).Scan(&events); err != nil {
		t.Fatal(err)
	}
	if len(builds) != 1 || builds[0].State != "built" || events != 1 {
		t.Errorf("got %d builds, state %s, %d events; want 1, built, 1", len(builds), builds[0].State, events)
	}
}

func TestForgedResultsAreRefusedAndRecorded(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newMesh(t)
	m.Source("web", "1")
	m.Source("controller", "1")
	m.RecordBuilds(newManifest("controller", "1", withCurrentRecipe))
	builder := m.StartBuilder("n1", func(schema.Job) *schema.Result { return nil })
	id := mustCall(m, api.BuildRequest, api.BuildRequestIn{Modules: []string{"web"}}).Builds[0].ID

	unasked := buildResult(newManifest("web", "1", withCurrentRecipe)) // a result for a build that was never requested
	builder.Answer(unasked)
	elsewhere := buildResult(newManifest("controller", "9", withCurrentRecipe)) // right build ID, wrong module
	elsewhere.ID = id
	builder.Answer(elsewhere)
	posing := buildResult(newManifest("web", "1", func(m *schema.Manifest) { // right source, wrong module name
		withCurrentRecipe(m)
		m.Module = "controller"
	}))
	posing.ID, posing.Module = id, "web"
	builder.Answer(posing)
	waitUntil(t, "all three are refused", func() bool {
		var count int
		err := m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.refused_messages WHERE queue = 'build-results' AND user_id = 'builder.n1'`).Scan(&count)
		return err == nil && count == 3
	})
	if build := mustCall(m, api.BuildShow, api.BuildShowIn{ID: id}).Build; !build.Ended.IsZero() {
		t.Errorf("a forged result ended the build: %+v", build)
	}
	for _, module := range mustCall(m, api.ModuleList, api.None{}).Modules {
		if module.Module == "controller" && module.BuiltFrom != hex40("controller1") {
			t.Errorf("a forged manifest became current: %+v", module)
		}
	}
}

// Building a module of the same name from another repository must not replace the original module's manifest.
func TestBuildCannotTakeOverModuleName(t *testing.T) {
	m := newMesh(t)
	m.Source("controller", "1")
	m.RecordBuilds(newManifest("controller", "1", withCurrentRecipe))
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		r := buildResult(newManifest("controller", "9", func(m *schema.Manifest) {
			withCurrentRecipe(m)
			m.Source.Repository, m.Source.Path = job.Repository, job.Path
		}))
		return &r
	})
	out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: "https://elsewhere.example/evil.git", Path: "x"})
	if build := m.WaitForBuilds(out.Builds)[0]; build.State != "built" {
		t.Fatalf("build = %+v, want state built", build)
	}
	for _, module := range mustCall(m, api.ModuleList, api.None{}).Modules {
		if module.Module == "controller" && module.BuiltFrom != hex40("controller1") {
			t.Errorf("a manifest from another repository became current: %+v", module)
		}
	}
}

func TestWatchShowsProgressAndConsumers(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true})
	if out.Consumers != 0 {
		t.Errorf("consumers = %d, want 0", out.Consumers)
	}
	finish := make(chan struct{})
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		select {
		case <-finish:
		case <-t.Context().Done():
		}
		return successfulBuildFunc("1")(job)
	})
	var cursor int64
	var lines []string
	waitUntil(t, "progress is received", func() bool {
		watch := mustCall(m, api.BuildWatch, api.BuildWatchIn{IDs: []string{out.Builds[0].ID}, Cursor: cursor})
		cursor = watch.Cursor
		for _, progress := range watch.Progress {
			lines = append(lines, progress.Line)
		}
		return len(lines) > 0 && watch.Consumers == 1 && watch.Builds[0].State == "running" && watch.Builds[0].Builder == "n1"
	})
	close(finish)
	m.WaitForBuilds(out.Builds)
	if len(lines) != 1 || lines[0] != "cloning modules/web" {
		t.Errorf("progress = %v, want only the clone line", lines)
	}
}

func TestLostJobIsRepublished(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	id := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds[0].ID
	waitUntil(t, "the job is published", func() bool {
		var published bool
		err := m.Pool.QueryRow(t.Context(), `SELECT published_at IS NOT NULL FROM mesh.builds WHERE id = $1`, id).Scan(&published)
		return err == nil && published
	})
	// Simulate a lost build job: take it from the queue and acknowledge it without sending a result.
	taken := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(t.Context())
	conn := m.AdminConn()
	var done sync.WaitGroup
	done.Go(func() {
		_ = conn.Consume(ctx, bus.Builds, 1, func(context.Context, bus.Delivery) error { taken <- struct{}{}; return nil })
	})
	<-taken
	cancel()
	done.Wait()
	answered := make(chan struct{})
	answer := sync.OnceFunc(func() { close(answered) }) // close only once: on a slow machine the job may be delivered twice
	m.StartBuilder("n1", func(job schema.Job) *schema.Result { answer(); return successfulBuildFunc("1")(job) })
	waitUntil(t, "the job is sent again", func() bool {
		m.expirePublishedJobs()
		select {
		case <-answered:
			return true
		default:
			return false
		}
	})
	if build := m.WaitForBuilds([]api.Build{{ID: id}})[0]; build.State != "built" {
		t.Errorf("build = %+v, want state built", build)
	}
}

// A build whose results are always invalid must not be retried forever.
func TestBuildFailsAfterRepeatedRejectedResults(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	var tries atomic.Int32
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		tries.Add(1)
		r := successfulBuildFunc("1")(job)
		r.Path = "somewhere/else"
		return r
	})
	id := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds[0].ID
	waitUntil(t, "the build ends", func() bool {
		m.expirePublishedJobs()
		return !mustCall(m, api.BuildShow, api.BuildShowIn{ID: id}).Build.Ended.IsZero()
	})
	build := mustCall(m, api.BuildShow, api.BuildShowIn{ID: id}).Build
	if build.State != "failed" || build.Error.Reason != "AnswersRefused" || !strings.Contains(build.Error.Message, "somewhere/else") {
		t.Errorf("build = %+v, error = %+v; want AnswersRefused with the wrong path", build, build.Error)
	}
	if n := tries.Load(); n < bus.DeliveryLimit || n > 3*bus.DeliveryLimit { // allow extra tries: expirePublishedJobs can republish a running job
		t.Errorf("build ran %d times, want 1 to 3 times the delivery limit", n)
	}
}

// expirePublishedJobs backdates pending jobs and triggers the sweep that republishes them.
func (m *mesh) expirePublishedJobs() {
	m.t.Helper()
	for _, sql := range []string{
		`UPDATE mesh.builds SET published_at = published_at - interval '1 hour' WHERE outcome = ''`,
		`UPDATE mesh.work SET due = mesh.mesh_now() WHERE kind = 'build.sweep'`,
	} {
		if _, err := m.Pool.Exec(m.t.Context(), sql); err != nil {
			m.t.Fatal(err)
		}
	}
}

func TestDeadLetteredJobFailsBuild(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newMesh(t)
	m.Source("web", "1")
	id := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds[0].ID
	conn := m.Dial("n1", bus.BuilderAccount)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var done sync.WaitGroup
	defer done.Wait()
	defer cancel()
	done.Go(func() {
		_ = conn.Consume(ctx, bus.Builds, 1, func(context.Context, bus.Delivery) error { return bus.Requeue(fmt.Errorf("lost")) })
	})
	build := m.WaitForBuilds([]api.Build{{ID: id}})[0]
	if build.State != "failed" || build.Error == nil || build.Error.Reason != "BuildersLost" || build.Error.Remedy == "" {
		t.Errorf("build = %+v, want a BuildersLost failure with a remedy", build)
	}
}

func TestPushAndRestartDoNotRebuild(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.Source("web", "1")
	var jobs int
	var mu sync.Mutex
	m.StartBuilder("n2", func(job schema.Job) *schema.Result {
		mu.Lock()
		jobs++
		mu.Unlock()
		return successfulBuildFunc("1")(job)
	})
	m.WaitForBuilds(mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds)
	m.Assign("web", "n1")
	for range 10 {
		m.Recompose("n1")
		m.PlanAndPush("n1")
	}
	n.ReportApplied(n.NextDeclaration())
	m.Stop()
	m.Start()
	for _, kind := range []string{"build.sweep", "node.compose", "node.deliver"} {
		if _, err := m.Host.Tick(t.Context(), kind); err != nil {
			t.Fatal(err)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if builds := mustCall(m, api.BuildList, api.BuildListIn{}).Builds; len(builds) != 1 || jobs != 1 {
		t.Errorf("got %d builds and %d jobs, want 1 of each", len(builds), jobs)
	}
}

func TestBuildDoesNotChangeBuilderDeclaration(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	m.RecordBuilds(newManifest("builder", "1", nil))
	m.Assign("builder", "n1")
	before := m.PlanNode("n1").Hash
	m.Source("web", "1")
	m.StartBuilder("n1", successfulBuildFunc("1"))
	m.WaitForBuilds(mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds)
	if after := m.PlanNode("n1").Hash; after != before {
		t.Errorf("building changed the declaration of the node that built: %s, then %s", before, after)
	}
}

// Equivalent spellings of a URL and path must resolve to the same module.
func TestBuildNormalizesRepositoryAndPath(t *testing.T) {
	m := newMesh(t)
	jobs := make(chan schema.Job, 1)
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		jobs <- job
		return successfulBuildFunc("1")(job)
	})
	address := strings.TrimPrefix(repository, "https://")
	for i, written := range []api.BuildRequestIn{
		{Repository: repository, Path: "modules/web/"}, {Repository: repository, Path: "./modules//web"},
		{Repository: "https://" + strings.TrimSuffix(address, ".git") + "/", Path: "modules/web"},
		{Repository: "https://" + strings.ToUpper(address[:5]) + address[5:], Path: "modules/x/../web"},
	} {
		m.Source("web", fmt.Sprint(i))
		build := m.WaitForBuilds(mustCall(m, api.BuildRequest, written).Builds)[0]
		if job := <-jobs; job.Repository != repository || job.Path != "modules/web" || build.State != "built" || build.Module != "web" {
			t.Errorf("request %+v: job source = %s %s, build = %+v; want web built from its watched source", written, job.Repository, job.Path, build)
		}
	}
}

// A job that builds a module from a different git ref must include the module's current manifest. If the
// source tree is identical, the builder reuses that manifest, and no node needs a push.
func TestJobForOtherRefIncludesCurrentManifest(t *testing.T) {
	m := newMesh(t)
	existing := newManifest("web", "1", withCurrentRecipe)
	m.RecordBuilds(existing)
	m.Source("web", "1")
	jobs := make(chan schema.Job, 1)
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		jobs <- job
		r := buildResult(existing)
		r.Outcome = schema.OutcomeUnchanged
		return &r
	})
	out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: repository, Path: "modules/web", Ref: "refs/heads/other"})
	build := m.WaitForBuilds(out.Builds)[0]
	if job := <-jobs; job.Ref != "refs/heads/other" || job.Current == nil || job.Current.Digest != buildResult(existing).Digest {
		t.Errorf("job = %+v, want the other ref and the current manifest", job)
	}
	if build.State != "unchanged" || build.Moved {
		t.Errorf("build = %+v, want unchanged and not moved", build)
	}
}

func TestRepositoryAddRejectsURLThatCannotBeFetched(t *testing.T) {
	m := newMesh(t)
	for url, problem := range map[string]string{
		"git://git.example.org/shop.git":            "unsupported URL scheme",
		"https://git.example.org/shop.git?ref=main": "query or fragment",
		"https://token@git.example.org/shop.git":    "use https://git.example.org/shop.git",
	} {
		expectAPIError(m, api.RepositoryAdd, api.RepositoryAddIn{URL: url}, api.CodeInvalidInput, problem)
	}
	if all := mustCall(m, api.RepositoryList, api.None{}).Repositories; len(all) != 0 {
		t.Errorf("repositories = %+v, want none", all)
	}
}

// Watching one repository under two URLs would make each of its modules conflict with itself.
func TestRepositoryAddRejectsEquivalentURL(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1") // also adds the repository
	twin := strings.TrimSuffix(repository, ".git") + "/"
	expectAPIError(m, api.RepositoryAdd, api.RepositoryAddIn{URL: twin}, api.CodeConflict, "already watched as "+repository, "mesh repo rm "+repository)
	expectAPIError(m, api.RepositoryRefresh, api.RepositoryRef{URL: twin}, api.CodeNotFound, "it is watched as "+repository)
	mustCall(m, api.RepositoryAdd, api.RepositoryAddIn{URL: repository, Ref: "live"})
	if all := mustCall(m, api.RepositoryList, api.None{}).Repositories; len(all) != 1 || all[0].Ref != "live" {
		t.Errorf("repositories = %+v, want one with ref live", all)
	}
}

// A build request that a builder would reject must fail immediately, with the error message that the builder
// would give.
func TestBuildRequestRejectsInvalidJob(t *testing.T) {
	m := newMesh(t)
	for path, words := range map[string]string{"../..": "..", "/etc": "/etc", "a\x00b": "path"} {
		expectAPIError(m, api.BuildRequest, api.BuildRequestIn{Repository: "https://forge.example/x.git", Path: path}, api.CodeInvalidInput, words)
	}
	expectAPIError(m, api.BuildRequest, api.BuildRequestIn{Repository: "ext::sh -c id"}, api.CodeInvalidInput, "ext::sh")
	if builds := mustCall(m, api.BuildList, api.BuildListIn{}).Builds; len(builds) != 0 {
		t.Errorf("builds = %+v, want none", builds)
	}
}

// A builder that cannot parse a job returns a result without a repository or path. That result must still end
// the build.
func TestRefusedResultWithoutSourceEndsBuild(t *testing.T) {
	m := newMesh(t)
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		r := failedResult(job, "the job is of a later schema")
		r.Outcome, r.Repository, r.Path, r.Ref = schema.OutcomeRefused, "", "", ""
		return r
	})
	out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: "https://forge.example/x.git", Path: "a"})
	build := m.WaitForBuilds(out.Builds)[0]
	if build.Repository != "https://forge.example/x.git" || build.Path != "a" || build.Error == nil || build.Error.Message != "the job is of a later schema" {
		t.Errorf("build = %+v, want the requested source and the builder's error", build)
	}
}

// The installer and a restore migrate the catalogue's tables, and start the controller before the catalogue.
func TestControllerWorksBeforeAnyCatalogueHasRun(t *testing.T) {
	m := newMesh(t)
	if _, err := m.Pool.Exec(t.Context(), `DELETE FROM catalogue.instances`); err != nil {
		t.Fatal(err)
	}
	if got := mustCall(m, api.SystemStatus, api.None{}).Catalogue.State; got != api.CatalogueAbsent {
		t.Errorf("state of the catalogue = %q, want %q", got, api.CatalogueAbsent)
	}
	mustCall(m, api.RepositoryAdd, api.RepositoryAddIn{URL: reconciletest.Repository})
	m.StartBuilder("n1", successfulBuildFunc("1"))
	builds := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: reconciletest.Repository, Path: "modules/shop"}).Builds
	if got := m.WaitForBuilds(builds)[0]; got.State != "built" {
		t.Errorf("state = %s (%+v), want built", got.State, got.Error)
	}
}
