package retention_test

import (
	"context"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongRetentionPreservesRunningAndRollbackReleases(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		l := newRetentionFixture(t, store)
		web := l.buildVersions("web", "1", "2", "3", "4", "5", "6", "7", "8")
		db := l.buildVersions("db", "1", "2")
		l.addNode("n1")
		var generations []int64
		for _, r := range web[:6] {
			generations = append(generations, l.recordPushedDeclaration("n1", r))
		}
		// Node n1 lags behind: its last two pushes were module versions 5 and 6, but the last two it applied
		// are versions 2 and 3.
		l.reportApplied("n1", generations[2])
		retained := slices.Concat(web[1:3], web[4:6], web[7:], db[1:])
		deleted := slices.Concat(web[:1], web[3:4], web[6:7], db[:1])

		plan := l.createRetentionPlan(api.RegistryPlanIn{})
		// Each module version has five registry entries: a manifest, an image, two attachments and their
		// index.
		if plan.State != api.RetentionPlanned || plan.Plan.Goes != 5*len(deleted) || plan.Plan.Kept != 5*len(retained) ||
			plan.Plan.ByHand == (store.Process == nil) {
			t.Fatalf("run = %+v, plan = %+v; want 20 entries deleted and 30 kept", plan, plan.Plan)
		}
		l.expectPullable(slices.Concat(retained, deleted)...)
		out := l.applyRetentionPlan(plan.ID)
		if out.State != api.RetentionDone || out.Deleted != plan.Plan.Goes || out.Failed+out.Left != 0 || (out.Freed == nil) != plan.Plan.ByHand {
			t.Errorf("run = %+v, want done with every planned entry deleted", out)
		}
		l.expectPullable(retained...)
		l.expectDeleted(deleted...)
		if again := l.createRetentionPlan(api.RegistryPlanIn{}).Plan; again.Goes != 0 || again.Kept != plan.Plan.Kept {
			t.Errorf("second plan = %+v, want no deletions and the same entries kept", again)
		}
	})
}

func TestRetentionGracePeriod(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web := l.buildVersions("web", "1", "2")
	day := int64(24 * time.Hour / time.Second)
	plan := l.createRetentionPlan(api.RegistryPlanIn{Grace: 7 * day})
	if p := plan.Plan; p.Goes != 0 || p.Waits != 5 || time.Until(p.Next).Round(time.Hour) != 7*24*time.Hour {
		t.Fatalf("first plan = %+v, want 5 entries waiting 7 days", p)
	}
	l.execSQL(`UPDATE mesh.unneeded SET since = since - interval '8 days'`)
	if p := l.createRetentionPlan(api.RegistryPlanIn{Grace: 9 * day}).Plan; p.Goes != 0 {
		t.Errorf("plan after 8 of 9 days = %+v, want no deletions", p)
	}
	if p := l.createRetentionPlan(api.RegistryPlanIn{Grace: 7 * day, Keep: 2}).Plan; p.Goes != 0 || p.Waits != 0 {
		t.Errorf("plan with Keep 2 = %+v, want everything kept", p)
	}
	// Referencing registry content again must reset the grace period before its deletion.
	l.addNode("n1")
	l.recordPushedDeclaration("n1", web[0])
	l.createRetentionPlan(api.RegistryPlanIn{})
	l.execSQL(`DELETE FROM mesh.declarations`)
	if p := l.createRetentionPlan(api.RegistryPlanIn{Grace: 7 * day}).Plan; p.Goes != 0 || p.Waits != 5 {
		t.Errorf("plan for recently needed content = %+v, want 5 entries waiting", p)
	}
	l.execSQL(`UPDATE mesh.unneeded SET since = since - interval '8 days'`)
	l.planAndApply(api.RegistryPlanIn{Grace: 7 * day})
	l.expectPullable(web[1])
	l.expectDeleted(web[0])
}

func TestDeletedReleaseCanBeRepublished(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		l := newRetentionFixture(t, store)
		web := l.buildVersions("web", "1", "2")
		for range 2 {
			l.planAndApply(api.RegistryPlanIn{})
			l.expectDeleted(web[0])
			if again := l.publishModule("web", "1"); again.Digest != web[0].Digest {
				t.Errorf("republished digest = %s, want %s", again.Digest, web[0].Digest)
			}
			l.expectPullable(web...)
			if store.Process == nil { // age the blobs, so that the second retention run deletes them too
				store.Age(t, 100*time.Hour)
			}
		}
	})
}

// Retention deletes the manifests that an interrupted publish left in the registry, and the blobs that only
// those manifests use.
func TestRetentionDeletesUnrecordedContent(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web := l.buildVersions("web", "1", "2")
	if _, err := registrytest.PushImage(t.Context(), l.client, "modules/web/server", "of no manifest"); err != nil {
		t.Fatal(err)
	}
	lost := l.publishModule("old", "1") // in the registry, but with no build result in the database
	l.store.Age(t, 100*time.Hour)
	if out := l.planAndApply(api.RegistryPlanIn{}); out.Freed.Blobs == 0 || out.Freed.Bytes == 0 {
		t.Errorf("freed = %+v, want some blobs and bytes", out.Freed)
	}
	l.expectDeleted(web[0], lost)
	l.expectPullable(web[1])
	contents, _, err := l.client.Contents(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	named := map[string]bool{}
	for _, content := range contents {
		for _, blob := range content.Blobs {
			named[blob.Digest] = true
		}
		named[content.Digest] = true
		for _, earlier := range content.Earlier {
			named[earlier] = true
		}
	}
	stored, err := filepath.Glob(filepath.Join(l.store.Dir, "docker/registry/v2/blobs/sha256/*/*/data"))
	if err != nil || len(stored) != len(named) {
		t.Errorf("blobs on disk = %d, want %d (error: %v)", len(stored), len(named), err)
	}
}

func TestStalePlanIsRejected(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web := l.buildVersions("web", "1", "2")
	l.addNode("n1")
	plan := l.createRetentionPlan(api.RegistryPlanIn{})
	l.recordPushedDeclaration("n1", web[0])
	_, err := callAPI(l, l.host, api.RegistryRetain, api.RegistryRetainIn{ID: plan.ID})
	expectAPIError(t, err, api.CodeConflict, "nothing was deleted", "modules/web", "declared")
	l.expectPullable(web...)
	_, err = callAPI(l, l.host, api.RegistryRetain, api.RegistryRetainIn{ID: "another"})
	expectAPIError(t, err, api.CodeNotFound, "plan not found")
}

// addPendingBuild records a build of r's module that has no result yet.
func (l *retentionFixture) addPendingBuild(r schema.Result) {
	l.t.Helper()
	l.execSQL(`INSERT INTO mesh.builds (id, repository, path, module, job) VALUES ($1, $2, $3, $4, '{}')`, r.ID, r.Repository, r.Path, r.Module)
}

func TestRetentionSkipsModulesBeingBuilt(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web, db := l.buildVersions("web", "1", "2"), l.buildVersions("db", "1", "2")
	again := reconciletest.Result(*web[0].Manifest)
	plan := l.createRetentionPlan(api.RegistryPlanIn{})
	l.addPendingBuild(again)
	if p := l.createRetentionPlan(api.RegistryPlanIn{}).Plan; p.Goes != 5 || p.Waits != 5 {
		t.Errorf("plan during web's build = %+v, want 5 deleted and 5 waiting", p)
	}
	if out := l.applyRetentionPlan(plan.ID); out.State != api.RetentionDone || out.Left != 5 || out.Deleted != 5 {
		t.Errorf("run planned before the build = %+v, want 5 skipped and 5 deleted", out)
	}
	l.expectPullable(web...)
	l.expectDeleted(db[0])
	unknown := reconciletest.Result(schema.Manifest{Source: schema.Source{Repository: "https://forge.example/new.git"}})
	l.addPendingBuild(unknown)
	l.execSQL(`UPDATE mesh.builds SET outcome = 'failed' WHERE id = $1`, again.ID)
	if p := l.createRetentionPlan(api.RegistryPlanIn{}).Plan; p.Goes != 0 || p.Waits != 5 {
		t.Errorf("plan during a build of an unknown module = %+v, want 5 waiting and no deletions", p)
	}
}

// An interrupted cleanup deletes a manifest but not its attachments, so the next plan lists the attachments
// for deletion. The module is then rebuilt and needs them again. Applying the outdated plan must not delete
// them.
func TestRetentionSkipsAttachmentsOfRebuiltModule(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web := l.buildVersions("web", "1", "2")
	for repository, digest := range map[string]string{"modules/web": web[0].Digest, "modules/web/server": web[0].Manifest.Artifacts["server"].Digest} {
		if err := l.client.DeleteManifest(t.Context(), repository, digest); err != nil {
			t.Fatal(err)
		}
	}
	plan := l.createRetentionPlan(api.RegistryPlanIn{})
	again := l.rebuildVersion("web", "1")
	if out := l.applyRetentionPlan(plan.ID); plan.Plan.Goes != 3 || out.Left != 3 || out.Deleted != 0 {
		t.Errorf("planned %d deletions, run = %+v; want 3 planned and all skipped", plan.Plan.Goes, out)
	}
	l.expectPullable(again)
}

// interceptDeletes returns a factory for registry clients whose DELETE requests are handled by the fault
// callback. The callback can forward a request to the registry by calling pass.
func (l *retentionFixture) interceptDeletes(fault func(deletion int64, w http.ResponseWriter, pass func())) clientFactory {
	front := registrytest.NewFront(l.t, l.store)
	var deletions atomic.Int64
	front.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if r.Method != http.MethodDelete {
			pass.ServeHTTP(w, r)
			return
		}
		fault(deletions.Add(1), w, func() { pass.ServeHTTP(w, r) })
	}
	return func(context.Context, inventory.Queryer) (*registry.Client, error) {
		config := l.clientConfig()
		config.URL, config.Fingerprint = front.Reach().URL, front.Reach().Fingerprint
		return registry.NewClient(config)
	}
}

// The test simulates a controller crash after the first registry deletion, then after the second, and so on.
// Each time, the content that is to be kept must be intact, and a new controller must finish the cleanup.
func TestLongRetentionResumesAfterCrash(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		l := newRetentionFixture(t, store)
		web := l.buildVersions("web", "1", "2")
		l.stopController(l.host)
		for crashAt := int64(1); ; crashAt++ {
			reached := make(chan struct{})
			l.host = l.startController(l.interceptDeletes(func(deletion int64, _ http.ResponseWriter, pass func()) {
				pass()
				if deletion == crashAt {
					l.execSQL(`
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND state = 'idle in transaction'`)
					close(reached)
				}
			}))
			plan := l.createRetentionPlan(api.RegistryPlanIn{})
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				for ctx.Err() == nil { // the long poll can return before the run has ended
					out, err := api.RegistryRetain.Do(ctx, reconciletest.Operator{Host: l.host}, api.RegistryRetainIn{ID: plan.ID})
					if err != nil || out.State == api.RetentionDone || out.State == api.RetentionFailed {
						return
					}
				}
			}()
			select {
			case <-reached:
			case <-ended:
			}
			cancel()
			<-ended
			select {
			case <-reached:
			default: // the run finished before reaching deletion number crashAt
				if out := l.applyRetentionPlan(plan.ID); out.State != api.RetentionDone || crashAt < 5 {
					t.Errorf("run with %d deletions = %+v, want done after at least 4", crashAt-1, out)
				}
				return
			}
			l.stopController(l.host)
			l.expectPullable(web[1])
			l.host = l.startController(l.newRegistryClient)
			if out := l.applyRetentionPlan(plan.ID); out.State != api.RetentionDone || out.Deleted != plan.Plan.Goes {
				t.Errorf("run after a crash at deletion %d of %d = %+v, want all deleted", crashAt, plan.Plan.Goes, out)
			}
			l.expectPullable(web[1])
			l.expectDeleted(web[0])
			l.publishModule("web", "1")
			l.stopController(l.host)
		}
	})
}

func TestLongRetentionRetriesRegistryOutage(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web := l.buildVersions("web", "1", "2")
	l.stopController(l.host)
	l.host = l.startController(l.interceptDeletes(func(deletion int64, w http.ResponseWriter, pass func()) {
		if deletion > 2 && deletion < 7 { // fail enough consecutive requests to exhaust the registry client's retries
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		pass()
	}))
	l.planAndApply(api.RegistryPlanIn{})
	l.expectPullable(web[1])
	l.expectDeleted(web[0])
}

// applyWithRegistryOutage creates a retention plan and applies it during a simulated outage, in which every
// registry DELETE fails. It calls onFirstDelete during the first DELETE, and beforeRecovery just before the
// outage ends. It returns the initial plan and the final result.
func (l *retentionFixture) applyWithRegistryOutage(onFirstDelete, beforeRecovery func()) (plan, ended api.Retention) {
	l.t.Helper()
	l.stopController(l.host)
	started, over := make(chan struct{}), make(chan struct{})
	l.host = l.startController(l.interceptDeletes(func(deletion int64, w http.ResponseWriter, pass func()) {
		select {
		case <-over:
			pass()
			return
		default:
		}
		if deletion == 1 {
			onFirstDelete()
			close(started)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	plan = l.createRetentionPlan(api.RegistryPlanIn{})
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, err := callAPI(l, l.host, api.RegistryRetain, api.RegistryRetainIn{ID: plan.ID}); err != nil {
			l.t.Error(err)
		}
	})
	<-started
	beforeRecovery()
	close(over)
	wg.Wait()
	return plan, l.applyRetentionPlan(plan.ID)
}

func TestRetentionSkipsModuleBuiltBetweenBatches(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	l.buildVersions("web", "1", "2")
	var again schema.Result
	plan, out := l.applyWithRegistryOutage(func() {}, func() { again = l.rebuildVersion("web", "1") })
	if out.State != api.RetentionDone || out.Left != plan.Plan.Goes {
		t.Errorf("run = %+v, want done with all entries skipped", out)
	}
	l.expectPullable(again)
}

// A retention run may resume days after it started. It must not delete an image that has come back into use
// in the meantime.
func TestRetentionSkipsImageReferencedBetweenBatches(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web := l.buildVersions("web", "1", "2")
	l.addNode("n1")
	image := web[0].Manifest.Artifacts["server"].Digest
	addReference := func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `INSERT INTO mesh.assignments (module, node, settings, origin) VALUES ('proxy', 'n1', $1, 'hand')`,
			map[string]string{"base": schema.RegistryName + "/modules/web/server@" + image})
		return err
	}
	plan, out := l.applyWithRegistryOutage(func() {
		err := pgx.BeginFunc(context.Background(), l.pool, func(tx pgx.Tx) error {
			if _, err := tx.Exec(context.Background(), `SET LOCAL lock_timeout = '50ms'`); err != nil {
				return err
			}
			return addReference(context.Background(), tx)
		})
		if err == nil {
			t.Error("assignments were not locked during a deletion")
		}
	}, func() {
		l.transact(func(tx pgx.Tx) error { return addReference(t.Context(), tx) })
	})
	if out.State != api.RetentionDone || out.Left != plan.Plan.Goes {
		t.Errorf("run = %+v, want done with all entries skipped", out)
	}
	if err := registrytest.Pull(t.Context(), l.client, "modules/web/server", image); err != nil {
		t.Error(err)
	}
}

// Manifests pinned by an assignment or a reservation are retained. A deleted manifest can no longer be
// pinned.
func TestLongRetentionPreservesPinnedManifests(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web, shop := l.buildVersions("web", "1", "2", "3"), l.buildVersions("shop", "1", "2")
	l.addNode("n1")
	l.execSQL(`INSERT INTO mesh.assignments (module, node, origin, pinned) VALUES ('web', 'n1', 'hand', $1)`, web[0].Digest)
	l.execSQL(`
INSERT INTO mesh.reservations (id, state, tenant, pool, module, replica, assignment, wanted, seed, demand, priority, spot, starts_at, created_by)
VALUES ('waits', 'pending', '', 'default', 'shop', true, jsonb_build_object('at', $1::text), '{}', 0, '{}', 0, false, now(), 'anna')`, shop[0].Digest)
	l.planAndApply(api.RegistryPlanIn{Keep: 1})
	l.expectPullable(web[0], web[2], shop[0], shop[1])
	find := func(digest string) error {
		_, err := inventory.ResolvePin(t.Context(), l.host.Context(), l.pool, "web", digest)
		return err
	}
	if err := find(web[0].Digest); err != nil {
		t.Error(err)
	}
	if err := find(web[1].Digest); err == nil || !strings.Contains(err.Error(), "deleted from the registry") {
		t.Errorf("ResolvePin = %v, want an error that the manifest was deleted", err)
	}
}

// If the registry has lost a needed manifest, the manifest's images look unreferenced. Retention must fail
// rather than delete them.
func TestPlanFailsIfNeededManifestIsLost(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web := l.buildVersions("web", "1", "2")
	l.store.Lose(t, web[1].Digest)
	out := l.createRetentionPlan(api.RegistryPlanIn{})
	if out.State != api.RetentionFailed || !strings.Contains(out.Trouble, "modules/web:"+registry.ContentTag(web[1].Digest)) ||
		!strings.Contains(out.Trouble, "mesh build") {
		t.Errorf("run = %+v, want a failure that names the manifest and mesh build", out)
	}
	l.publishModule("web", "2")
	l.planAndApply(api.RegistryPlanIn{})
	l.expectPullable(web[1])
}

func TestRetentionReportsRefusedDeletions(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	l.buildVersions("web", "1", "2")
	l.stopController(l.host)
	l.host = l.startController(l.interceptDeletes(func(deletion int64, w http.ResponseWriter, pass func()) {
		if deletion == 2 {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		pass()
	}))
	plan := l.createRetentionPlan(api.RegistryPlanIn{})
	if out := l.applyRetentionPlan(plan.ID); out.State != api.RetentionDone || out.Failed != 1 || out.Deleted != plan.Plan.Goes-1 || out.Trouble == "" {
		t.Errorf("run = %+v, want done with one failed deletion and its error", out)
	}
	l.stopController(l.host)
	l.host = l.startController(l.interceptDeletes(func(_ int64, w http.ResponseWriter, _ func()) { w.WriteHeader(http.StatusMethodNotAllowed) }))
	l.publishModule("web", "1")
	if out := l.applyRetentionPlan(l.createRetentionPlan(api.RegistryPlanIn{}).ID); out.State != api.RetentionFailed || out.Deleted != 0 || out.Trouble == "" {
		t.Errorf("run with deletion disabled = %+v, want failed with an error", out)
	}
}

// Two controllers run retention while a builder rebuilds a module version that is about to be deleted.
func TestLongConcurrentRetentionAndBuilds(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		l := newRetentionFixture(t, store)
		second := l.startController(l.newRegistryClient)
		versions := []string{"1", "2", "3"}
		l.buildVersions("web", versions...)
		for round := range 8 {
			if store.Process == nil {
				store.Age(t, 100*time.Hour)
			}
			var wg sync.WaitGroup
			for _, runner := range []*retentionFixture{l, {t: t, store: store, client: l.client, pool: l.pool, host: second}} {
				wg.Go(func() {
					plan := runner.createRetentionPlan(api.RegistryPlanIn{})
					_, err := callAPI(runner, runner.host, api.RegistryRetain, api.RegistryRetainIn{ID: plan.ID})
					if err != nil { // the build made the retention plan stale
						expectAPIError(t, err, api.CodeConflict)
					}
				})
			}
			r := l.rebuildVersion("web", versions[round%len(versions)])
			l.expectPullable(r)
			wg.Wait()
			l.expectPullable(r)
		}
	})
}

// rebuildVersion follows the steps of a real build: request, publish, record.
func (l *retentionFixture) rebuildVersion(module, version string) schema.Result {
	l.t.Helper()
	pending := reconciletest.Result(reconciletest.Manifest(module, version, nil))
	l.transact(func(tx pgx.Tx) error {
		if err := builds.LockRequestsShared(l.t.Context(), tx); err != nil {
			return err
		}
		_, err := tx.Exec(l.t.Context(), `INSERT INTO mesh.builds (id, repository, path, module, job) VALUES ($1, $2, $3, $4, '{}')`,
			pending.ID, pending.Repository, pending.Path, pending.Module)
		return err
	})
	r := l.publishModule(module, version)
	l.transact(func(tx pgx.Tx) error {
		if err := builds.Adopt(l.t.Context(), tx, "test", r); err != nil {
			return err
		}
		_, err := tx.Exec(l.t.Context(), `UPDATE mesh.builds SET outcome = 'built', recorded_at = mesh.mesh_now() WHERE id = $1`, pending.ID)
		return err
	})
	return r
}

func TestImportedImagesAreDeletedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	const repository = "carried/docker.io/library/golang"
	push := func(text string) string {
		image, err := registrytest.PushImage(t.Context(), l.client, repository, text)
		if err != nil {
			t.Fatal(err)
		}
		return image.Digest
	}
	unused, used := push("1.25"), push("1.26")
	l.addNode("n1")
	l.execSQL(`INSERT INTO mesh.assignments (module, node, settings, origin) VALUES ('builder', 'n1', $1, 'hand')`,
		map[string]string{"toolchain-go": "docker.io/library/golang@" + used})
	if p := l.createRetentionPlan(api.RegistryPlanIn{}).Plan; p.Goes != 0 || p.Kept != 2 {
		t.Errorf("plan without Carried = %+v, want both images kept", p)
	}
	l.planAndApply(api.RegistryPlanIn{Carried: true})
	if err := l.client.Resolve(t.Context(), repository, unused); !registry.NotFound(err) {
		t.Errorf("resolve unreferenced image = %v, want not found", err)
	}
	if err := registrytest.Pull(t.Context(), l.client, repository, used); err != nil {
		t.Errorf("pull referenced toolchain image: %v", err)
	}
}

// Builders copy a toolchain image into the mesh's registry so that its tag resolves to the same image on all
// of them. Retention must not delete that copy.
func TestRetentionPreservesPinnedToolchains(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	if _, err := registrytest.PushImage(t.Context(), l.client, "carried/docker.io/library/golang", "1.26"); err != nil {
		t.Fatal(err)
	}
	contents, _, err := l.client.ContentsOf(t.Context(), "carried/docker.io/library/golang")
	if err != nil {
		t.Fatal(err)
	}
	const repository = "modules/builder/toolchain-go"
	pinned, err := l.client.Pin(t.Context(), "docker.io/library/golang@"+contents[0].Digest, "linux/amd64", repository)
	if err != nil {
		t.Fatal(err)
	}
	l.buildVersions("web", "1", "2")
	l.planAndApply(api.RegistryPlanIn{})
	if err := registrytest.Pull(t.Context(), l.client, repository, pinned.Digest); err != nil {
		t.Error(err)
	}
}

func TestUnreadableRegistryFailsPlan(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	l.stopController(l.host)
	l.host = l.startController(func(context.Context, inventory.Queryer) (*registry.Client, error) {
		config := l.clientConfig()
		config.Token = l.store.Token("modules/*", registry.ActionPull)
		return registry.NewClient(config)
	})
	if out := l.createRetentionPlan(api.RegistryPlanIn{}); out.State != api.RetentionFailed || out.Trouble == "" {
		t.Errorf("run = %+v, want failed with an error", out)
	}
	check := l.host.SelfCheck(t.Context())
	if !slices.ContainsFunc(check.Findings, func(f api.Finding) bool { return f.Check == "registry.retention" }) {
		t.Errorf("findings = %+v, want registry.retention", check.Findings)
	}
}

func TestPeriodicScanReportsReclaimableSpace(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	l.buildVersions("web", "1", "2")
	l.stopController(l.host)
	l.scanInterval = time.Hour
	l.host = l.startController(l.newRegistryClient)
	count := func(sql string) (n int) {
		if err := l.pool.QueryRow(t.Context(), sql).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	reconciletest.Until(t, "the periodic scan has finished", func() bool {
		return count(`SELECT count(*) FROM mesh.retentions WHERE asked_by = '' AND state = 'planned'`) == 1
	})
	if n := count(`SELECT count(*) FROM mesh.unneeded`); n != 5 {
		t.Errorf("unneeded entries = %d, want 5", n)
	}
	reported := func() bool {
		return slices.ContainsFunc(l.host.SelfCheck(t.Context()).Findings, func(f api.Finding) bool { return f.Check == "registry.garbage" })
	}
	if reported() {
		t.Error("unexpected registry.garbage finding below the threshold")
	}
	l.execSQL(`UPDATE mesh.retentions SET plan = jsonb_set(plan, '{bytes}', '2000000000')`)
	if !reported() {
		t.Error("no registry.garbage finding for 2 GB")
	}
}
