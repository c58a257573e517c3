package extension

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// extensionRecordingStartAndStop returns an extension that records its Start and Stop calls in j.
func extensionRecordingStartAndStop(name string, j *journal, failure error) Extension {
	return Extension{
		Name: name,
		Start: func(ctx context.Context, c *Context) error {
			j.add("+" + name)
			if failure != nil {
				return failure
			}
			// Sleep, so that a concurrent Start would show up out of order.
			_, err := c.Store.Exec(ctx, `SELECT pg_sleep(0.02)`)
			j.add("=" + name)
			return err
		},
		Stop: func(context.Context) error { j.add("-" + name); return nil },
	}
}

func TestMigrationsRunCoreFirstThenInRegistrationOrder(t *testing.T) {
	t.Parallel()
	migrated := func(name string) Extension {
		return Extension{Name: name, Migrations: []store.Migration{{Name: name + "/0001_x", SQL: "SELECT 1"}}}
	}
	_, pool := startHost(t, migrated("zeta"), migrated("alpha"))
	rows, err := pool.Query(t.Context(), `SELECT name FROM mesh.mesh_migrations ORDER BY applied_at, ctid`)
	if err != nil {
		t.Fatal(err)
	}
	ledger, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	core := len(ledger) - 2
	if core < 1 || !slices.Equal(ledger[core:], []string{"zeta/0001_x", "alpha/0001_x"}) {
		t.Errorf("applied migrations = %v, want core, zeta, alpha", ledger)
	}
	for _, name := range ledger[:core] {
		if !strings.HasPrefix(name, "core/") {
			t.Errorf("%s was applied before the extensions", name)
		}
	}
}

func TestStartRunsAfterAllMigrations(t *testing.T) {
	t.Parallel()
	first := Extension{Name: "first", Start: func(ctx context.Context, c *Context) error {
		_, err := c.Store.Exec(ctx, `SELECT id FROM mesh.widgets`) // this table belongs to an extension registered later, and must already exist
		return err
	}}
	startHost(t, first, widgetsExtension(nil))
}

func TestExtensionsStartInOrderAndStopInReverse(t *testing.T) {
	t.Parallel()
	j := &journal{}
	h, _ := startHost(t, extensionRecordingStartAndStop("a", j, nil), extensionRecordingStartAndStop("b", j, nil), extensionRecordingStartAndStop("c", j, nil))
	if err := h.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := j.String(); got != "+a =a +b =b +c =c -c -b -a" {
		t.Errorf("calls = %s, want a, b, c started in turn and stopped in reverse", got)
	}
}

func TestFailedStartStopsStartedExtensions(t *testing.T) {
	t.Parallel()
	j, failure := &journal{}, errors.New("start failed")
	h := newHost(t, Config{
		Store:      openStore(t, testenv.Database(t)),
		Extensions: []Extension{extensionRecordingStartAndStop("a", j, nil), extensionRecordingStartAndStop("b", j, nil), extensionRecordingStartAndStop("c", j, failure), extensionRecordingStartAndStop("d", j, nil)},
	})
	if err := h.Initialize(t.Context()); !errors.Is(err, failure) {
		t.Errorf("Initialize() = %v, want the error from Start", err)
	}
	if got := j.String(); got != "+a =a +b =b +c -b -a" {
		t.Errorf("calls = %s, want b and a stopped after c fails", got)
	}
	if h.Ready() {
		t.Error("Ready() = true after a failed Start")
	}
}

func TestStopWaitsForWorkersBeforeStoppingExtensions(t *testing.T) {
	t.Parallel()
	j := &journal{}
	running := make(chan struct{}, 1)
	e := extensionWithReconciler("worker", Reconciler{Name: "worker", Run: func(ctx context.Context, _ *Run, _ string) (string, error) {
		running <- struct{}{}
		<-ctx.Done()
		j.add("run-ended")
		return "", ctx.Err()
	}})
	e.Stop = func(context.Context) error { j.add("stopped"); return nil }
	pool := openStore(t, testenv.Database(t))
	h := newHost(t, Config{Store: pool, Extensions: []Extension{e}})
	if err := h.Initialize(t.Context()); err != nil {
		t.Fatal(err)
	}
	err := h.Context().Transact(t.Context(), func(tx pgx.Tx) error {
		return h.Context().Work.Enqueue(t.Context(), tx, "worker", "k", time.Time{})
	})
	if err != nil {
		t.Fatal(err)
	}
	<-running
	if err := h.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := j.String(); got != "run-ended stopped" {
		t.Errorf("order = %s, want run-ended stopped", got)
	}
}

func TestClockUsesDatabaseTime(t *testing.T) {
	t.Parallel()
	// The migration sets the database's clock one hour ahead of the local clock.
	ahead := Extension{Name: "ahead", Migrations: []store.Migration{{Name: "ahead/0001_clock", SQL: `
CREATE OR REPLACE FUNCTION mesh.mesh_now() RETURNS timestamptz LANGUAGE sql STABLE
AS $$ SELECT pg_catalog.statement_timestamp() + interval '1 hour' $$`}}}
	var skew time.Duration
	ahead.Start = func(ctx context.Context, c *Context) error {
		var database time.Time
		err := c.Store.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&database)
		skew = c.Clock.Now().Sub(database).Abs()
		return err
	}
	h, _ := startHost(t, ahead)
	if skew > 5*time.Second {
		t.Errorf("in Start the clock was %s from mesh_now()", skew)
	}
	if lead := time.Until(h.Context().Clock.Now()); lead < 59*time.Minute {
		t.Errorf("the clock leads the process's by %s, want an hour", lead)
	}
}

// A machine may boot with a wrong clock that is corrected while the controller runs.
func TestClockFollowsDatabaseClockJumps(t *testing.T) {
	t.Parallel()
	h, pool := startHost(t)
	set := func(ahead string) {
		t.Helper()
		_, err := pool.Exec(t.Context(), `CREATE OR REPLACE FUNCTION mesh.mesh_now() RETURNS timestamptz LANGUAGE sql STABLE
AS $$ SELECT pg_catalog.statement_timestamp() + interval '`+ahead+`' $$`)
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var following sync.WaitGroup
	following.Go(func() { h.clock.syncLoop(ctx, pool, 5*time.Millisecond, h.config.Log, h.rewindDueTimes) })
	defer following.Wait()
	defer cancel()
	waitForOffset := func(want time.Duration) {
		t.Helper()
		testenv.Eventually(t, testenv.Timeout, "the clock leads by "+want.String(), func() bool {
			return (time.Until(h.Context().Clock.Now()) - want).Abs() <= time.Minute
		})
	}
	set("1 hour")
	waitForOffset(time.Hour)
	err := h.Context().Transact(t.Context(), func(tx pgx.Tx) error {
		return h.Context().Work.Enqueue(t.Context(), tx, "worker", "k", time.Time{})
	})
	if err != nil {
		t.Fatal(err)
	}
	set("0")
	waitForOffset(0)
	testenv.Eventually(t, testenv.Timeout, "queued work is due again after the clock was set back", func() bool {
		var wait time.Duration
		if err := pool.QueryRow(t.Context(), `SELECT due - mesh.mesh_now() FROM mesh.work WHERE kind = 'worker'`).Scan(&wait); err != nil {
			t.Fatal(err)
		}
		return wait < time.Minute
	})
}

func TestHostServesOnlyAfterAllExtensionsStart(t *testing.T) {
	t.Parallel()
	begun, proceed := make(chan struct{}), make(chan struct{})
	slow := Extension{Name: "slow", Start: func(context.Context, *Context) error {
		close(begun)
		<-proceed
		return nil
	}}
	pool := openStore(t, testenv.Database(t))
	h := newHost(t, Config{Store: pool, Manual: true, Extensions: []Extension{widgetsExtension(nil), slow}})
	initialized := make(chan error, 1)
	go func() { initialized <- h.Initialize(context.WithoutCancel(t.Context())) }()
	<-begun
	server := startServer(t, h, pool)
	body := `{"tenant":"t","widget":"w"}`
	if status, _ := httpRequest(t, server, "GET", "/readyz", "", ""); status != 503 {
		t.Errorf("readyz during Start = %d, want 503", status)
	}
	if status, _ := httpRequest(t, server, "GET", "/healthz", "", ""); status != 200 {
		t.Errorf("healthz during Start = %d, want 200", status)
	}
	if status, _ := httpPost(t, server, "/api/mesh/widgets/poke", "secret", body); status != 503 {
		t.Errorf("method during Start = %d, want 503", status)
	}
	close(proceed)
	if err := <-initialized; err != nil {
		t.Fatal(err)
	}
	if status, _ := httpRequest(t, server, "GET", "/readyz", "", ""); status != 200 {
		t.Errorf("readyz after Start = %d, want 200", status)
	}
	if status, text := httpPost(t, server, "/api/mesh/widgets/poke", "secret", body); status != 200 {
		t.Errorf("method after Start = %d %s, want 200", status, text)
	}
	if err := h.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if status, _ := httpRequest(t, server, "GET", "/readyz", "", ""); status != 503 {
		t.Errorf("readyz after Stop = %d, want 503", status)
	}
}

func TestStartRunsForEveryRoleAndRestart(t *testing.T) {
	t.Parallel()
	pool := openStore(t, testenv.Database(t))
	starts := 0
	for _, roles := range [][]string{{RoleControllers}, {RoleScheduler}, nil, nil} {
		e := widgetsExtension(nil)
		e.Start = func(context.Context, *Context) error { starts++; return nil }
		h := newHost(t, Config{Store: pool, Roles: roles, Extensions: []Extension{e}})
		if err := h.Initialize(t.Context()); err != nil {
			t.Fatalf("roles %v: %v", roles, err)
		}
		if err := h.Stop(t.Context()); err != nil {
			t.Fatalf("roles %v: %v", roles, err)
		}
	}
	if starts != 4 {
		t.Errorf("Start ran %d times, want 4", starts)
	}
}

func TestRolesSelectReconcilers(t *testing.T) {
	t.Parallel()
	extensions := []Extension{
		extensionWithReconciler("a", Reconciler{Name: "plain", ShardBy: ShardNone}),
		extensionWithReconciler("b", Reconciler{Name: "placer", ShardBy: ShardPool, Role: RoleScheduler}),
	}
	for _, c := range []struct {
		roles         []string
		plain, placer bool
	}{{nil, true, true}, {[]string{RoleControllers}, true, false}, {[]string{RoleScheduler}, false, true}} {
		h, _ := startHostWithConfig(t, Config{Extensions: extensions, Roles: c.roles})
		_, plain := h.Tick(t.Context(), "plain")
		_, placer := h.Tick(t.Context(), "placer")
		if (plain == nil) != c.plain || (placer == nil) != c.placer {
			t.Errorf("roles %v ran the wrong reconcilers: Tick(plain) = %v, Tick(placer) = %v", c.roles, plain, placer)
		}
	}
}

func TestReconcilerReceivesFencedContext(t *testing.T) {
	t.Parallel()
	var run *Run
	var key string
	e := extensionWithReconciler("worker", Reconciler{Name: "worker.kind", ShardBy: ShardNode, Run: func(ctx context.Context, r *Run, k string) (string, error) {
		run, key = r, k
		return Done, r.Transact(ctx, func(tx pgx.Tx) error {
			// The reconciler's transaction must lock the lease, so that no other worker can take the
			// lease over.
			var locked int
			err := tx.QueryRow(ctx,
				`SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory' AND mode = 'ShareLock'`).Scan(&locked)
			if locked != 1 {
				t.Error("Transact did not fence")
			}
			return err
		})
	}})
	h, pool := startHost(t, e)
	err := pool.Tx(t.Context(), func(tx pgx.Tx) error {
		return h.Context().Work.Enqueue(t.Context(), tx, "worker.kind", "n1", time.Time{})
	})
	if err != nil {
		t.Fatal(err)
	}
	if n, err := h.Tick(t.Context(), "worker.kind"); n != 1 || err != nil {
		t.Fatalf("Tick() = %d, %v; want 1 key", n, err)
	}
	if key != "n1" || run.Tx == nil {
		t.Errorf("key = %q, want n1 and a non-nil Run.Tx", key)
	}
	checkContextComplete(t, "a reconciler", run.Context)
}

// checkContextComplete fails the test if c lacks a service that the extension framework should provide.
func checkContextComplete(t *testing.T, where string, c *Context) {
	t.Helper()
	if c == nil || c.Store == nil || c.Work == nil || c.Events == nil || c.Desired == nil || c.Leases == nil || c.Clock == nil ||
		c.Log == nil || c.Transact == nil || c.AfterCommit == nil || c.Sections == nil || c.HandleReport == nil || c.Registry == nil {
		t.Errorf("context for %s has nil fields: %+v", where, c)
	}
}

func TestEveryHookReceivesCompleteContext(t *testing.T) {
	t.Parallel()
	got := map[string]*Context{}
	e := Extension{
		Name: "all",
		API:  func(c *Context) []Method { got["api"] = c; return nil },
		Section: func(_ context.Context, c *Context, _ Node) (Section, error) {
			got["section"] = c
			return Section{}, nil
		},
		SelfCheck: func(_ context.Context, c *Context) ([]api.Finding, error) {
			got["selfCheck"] = c
			return nil, nil
		},
		Start: func(_ context.Context, c *Context) error { got["start"] = c; return nil },
	}
	h, _ := startHost(t, e)
	if _, err := h.Sections(t.Context(), Node{Name: "n1"}); err != nil {
		t.Fatal(err)
	}
	h.SelfCheck(t.Context())
	for _, hook := range []string{"api", "section", "selfCheck", "start"} {
		checkContextComplete(t, hook, got[hook])
	}
}

func TestSectionsMergeInRegistrationOrder(t *testing.T) {
	t.Parallel()
	j := &journal{}
	part := func(name string) Extension {
		return Extension{Name: name, Section: func(_ context.Context, _ *Context, n Node) (Section, error) {
			j.add(name + ":" + n.Name)
			return Section{Modules: map[string]string{"shared": name, name: n.Labels["zone"]}}, nil
		}}
	}
	h := newHost(t, Config{Extensions: []Extension{part("b"), part("a")}, Plugins: []Extension{Plugin("c", part(""))}})
	got, err := h.Sections(t.Context(), Node{Name: "n1", Labels: map[string]string{"zone": "z"}})
	if err != nil {
		t.Fatal(err)
	}
	if j.String() != "b:n1 a:n1 :n1" || got.Modules["shared"] != "" || got.Modules["a"] != "z" || got.Modules["b"] != "z" {
		t.Errorf("calls = %s, modules = %v; want b, a and the plugin, with the last one winning", j, got.Modules)
	}
}

func TestInvalidateEnqueuesNodeOnlyOnCommit(t *testing.T) {
	t.Parallel()
	j := &journal{}
	h, _ := startHost(t, extensionWithReconciler("delivery", Reconciler{Name: ComposeKind, ShardBy: ShardNode, Run: func(
		_ context.Context, _ *Run, key string,
	) (string, error) {
		j.add(key)
		return Done, nil
	}}))
	failure := errors.New("no")
	for node, outcome := range map[string]error{"committed": nil, "undone": failure} {
		err := h.Context().Transact(t.Context(), func(tx pgx.Tx) error {
			if err := h.Context().Desired.Invalidate(t.Context(), tx, node); err != nil {
				t.Error(err)
			}
			return outcome
		})
		if !errors.Is(err, outcome) {
			t.Error(err)
		}
	}
	if _, err := h.Tick(t.Context(), ComposeKind); err != nil {
		t.Fatal(err)
	}
	if j.String() != "committed" {
		t.Errorf("composed nodes = %s, want committed", j)
	}
}

// extensionWithStatusHandler returns an extension with a handler for node reports. The handler inserts a
// database row, enqueues work, and then returns the result of the end callback.
func extensionWithStatusHandler(name string, j *journal, end func() error) Extension {
	return Extension{Name: name, StatusHandlers: []StatusHandler{func(ctx context.Context, c *Context, tx pgx.Tx, report schema.Report) error {
		j.add(name)
		if _, err := tx.Exec(ctx, `INSERT INTO mesh.widgets (id, tenant) VALUES ($1, $2)`, name, report.Node); err != nil {
			return err
		}
		if err := c.Work.Enqueue(ctx, tx, name, report.Node, time.Time{}); err != nil {
			return err
		}
		return end()
	}}}
}

func TestFailingStatusHandlerRollsBackOnlyItsOwnWrites(t *testing.T) {
	t.Parallel()
	for _, commit := range []bool{true, false} {
		t.Run(fmt.Sprintf("commit=%v", commit), func(t *testing.T) {
			t.Parallel()
			j := &journal{}
			h, pool := startHost(t, widgetsExtension(nil),
				extensionWithStatusHandler("good", j, func() error { return nil }),
				extensionWithStatusHandler("failing", j, func() error { return errors.New("broken") }),
				extensionWithStatusHandler("panicking", j, func() error { panic("broken") }),
				Extension{Name: "queuing", StatusHandlers: []StatusHandler{func(ctx context.Context, c *Context, tx pgx.Tx, _ schema.Report) error {
					j.add("queuing")
					return c.Work.Enqueue(ctx, tx, "queuing", "rejected by PostgreSQL: \x00", time.Time{})
				}}},
				extensionWithStatusHandler("last", j, func() error { return nil }))
			failure := errors.New("the report's own transaction fails")
			err := h.Context().Transact(t.Context(), func(tx pgx.Tx) error {
				if err := h.HandleReport(t.Context(), tx, schema.Report{Node: "n1"}); err != nil {
					t.Error(err)
				}
				if !commit {
					return failure
				}
				return nil
			})
			if commit == (err != nil) {
				t.Error(err)
			}
			if j.String() != "good failing "+"good failing panicking queuing last" {
				t.Errorf("called handlers = %s, want the first two in a shared savepoint, then all five in order", j)
			}
			want := 0
			if commit {
				want = 2
			}
			if rows, work := countRows(t, pool, "widgets"), countRows(t, pool, "work"); rows != want || work != want {
				t.Errorf("%d rows and %d work items, want %d each", rows, work, want)
			}
		})
	}
}

func TestUndeclaredMethodIsServedWithWarning(t *testing.T) {
	t.Parallel()
	m := noopMethod("g", "m", "mesh:acme:read")
	table := map[string]string{"system/selfCheck": "mesh:system:read", "system/commands": "mesh:system:read", "system/version": "mesh:system:read"}
	h, _ := startHostWithConfig(t, Config{Extensions: []Extension{extensionWithMethods("acme", m)}, Table: table})
	if _, err := h.Invoke(t.Context(), admin, "g/m", nil); err != nil {
		t.Error(err)
	}
	report := h.SelfCheck(t.Context())
	if len(report.Findings) != 1 || report.Findings[0].Check != "catalog.undeclared" || report.Findings[0].Severity != SeverityWarning ||
		!strings.Contains(report.Findings[0].Message, "g/m") {
		t.Errorf("findings = %+v, want one catalog.undeclared warning for g/m", report.Findings)
	}
	plugin := newHost(t, Config{Plugins: []Extension{Plugin("acme", extensionWithMethods("acme", m))}, Table: table})
	if found := plugin.SelfCheck(t.Context()).Findings; len(found) != 0 {
		t.Errorf("findings for a plugin = %+v, want none", found)
	}
}

func TestLeasesRejectReservedNames(t *testing.T) {
	t.Parallel()
	h, _ := startHost(t)
	leases := h.Context().Leases
	for _, name := range []string{"shard:1", "singleton:x", "scheduler/shard:1"} {
		if _, _, err := leases.Acquire(t.Context(), name, time.Minute); err == nil {
			t.Errorf("acquired reserved lease %s, want an error", name)
		}
	}
	epoch, ok, err := leases.Acquire(t.Context(), "vault", time.Minute)
	if err != nil || !ok || epoch != 1 {
		t.Errorf("Acquire() = %d, %v, %v; want epoch 1", epoch, ok, err)
	}
}
