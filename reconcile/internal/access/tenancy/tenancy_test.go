package tenancy_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// extensionWithTeardownHook returns an extension whose TenantDeleted hook records its calls and returns the given
// outcomes, followed by Done.
func extensionWithTeardownHook(name string, calls *[]string, outcomes ...string) extension.Extension {
	return extension.Extension{Name: name, TenantDeleted: func(_ context.Context, _ *extension.Context, tenant string) (string, error) {
		outcome := extension.Done
		if len(outcomes) > 0 {
			outcome, outcomes = outcomes[0], outcomes[1:]
		}
		*calls = append(*calls, name+":"+tenant)
		if outcome == "error" {
			return "", errors.New("not now")
		}
		return outcome, nil
	}}
}

func newSimulation(t *testing.T, extensions ...extension.Extension) *simulator.Simulation {
	t.Helper()
	t.Parallel()
	plugins := []extension.Extension{}
	for i := range extensions {
		if i > 0 { // the first extension is registered as built-in, the rest as plugins
			plugins = append(plugins, extension.Plugin(extensions[i].Name, extensions[i]))
		}
	}
	return simulator.New(t, extension.Config{Extensions: []extension.Extension{tenancy.Extension(), extensions[0]}, Plugins: plugins})
}

func deleteTenant(t *testing.T, s *simulator.Simulation, tenant string) {
	t.Helper()
	err := s.Context().Transact(t.Context(), func(tx pgx.Tx) error {
		return tenancy.Delete(t.Context(), &extension.MethodContext{Context: s.Context(), Tx: tx}, tenant)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// isTornDown reports whether the test's single tenant has had all its data removed after deletion.
func isTornDown(t *testing.T, s *simulator.Simulation) bool {
	t.Helper()
	out, err := api.TenantList.Do(t.Context(), s, api.None{})
	if err != nil || len(out.Tenants) != 1 {
		t.Fatalf("TenantList = %+v, %v; want one tenant", out, err)
	}
	return !out.Tenants[0].TornDown.IsZero()
}

func countEvents(t *testing.T, s *simulator.Simulation, kind string) int {
	t.Helper()
	var n int
	if err := s.Store.QueryRow(t.Context(), `SELECT count(*) FROM mesh.outbox WHERE type = $1`, kind).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestSuspendResumeAndDeleteTenant(t *testing.T) {
	var calls []string
	s := newSimulation(t, extensionWithTeardownHook("things", &calls))
	s.Settle()
	if _, err := api.TenantSuspend.Do(t.Context(), s, api.TenantSuspendIn{Name: "a", Suspended: true, Reason: "unpaid"}); err != nil {
		t.Fatal(err)
	}
	deleteTenant(t, s, "b")
	var queued int
	if err := s.Store.QueryRow(t.Context(),
		`SELECT count(*) FROM mesh.work WHERE kind = 'tenancy' AND key = 'tenant/b'`).Scan(&queued); err != nil || queued != 1 {
		t.Errorf("queued teardowns = %d, %v; want 1", queued, err)
	}
	out, err := api.TenantList.Do(t.Context(), s, api.None{})
	if err != nil || len(out.Tenants) != 2 || out.Tenants[0].State != "suspended" || out.Tenants[0].Reason != "unpaid" || out.Tenants[1].State != "deleted" {
		t.Errorf("TenantList = %+v, %v; want a suspended and b deleted", out, err)
	}
	if _, err := api.TenantSuspend.Do(t.Context(), s, api.TenantSuspendIn{Name: "b", Suspended: true}); err == nil {
		t.Error("a deleted tenant was suspended")
	}
	if out, err := api.TenantSuspend.Do(t.Context(), s, api.TenantSuspendIn{Name: "a"}); err != nil || out.State != api.TenantActive {
		t.Errorf("resume = %+v, %v; want state active", out, err)
	}
}

func TestTeardownRepeatsUntilAllHooksAreDone(t *testing.T) {
	var calls []string
	s := newSimulation(t, extensionWithTeardownHook("quick", &calls), extensionWithTeardownHook("slow", &calls, extension.SyncAgain, extension.SyncAgain),
		extensionWithTeardownHook("failing", &calls, "error"))
	deleteTenant(t, s, "a")
	s.Settle()
	if isTornDown(t, s) || countEvents(t, s, "tenant.torn-down") != 0 {
		t.Error("teardown finished before all hooks returned Done")
	}
	s.Advance(5 * time.Second)
	if got := strings.Join(calls, " "); got != strings.TrimSpace(strings.Repeat("quick:a slow:a failing:a ", 3)) {
		t.Errorf("hook calls = %s, want three passes over all hooks", got)
	}
	if !isTornDown(t, s) || countEvents(t, s, "tenant.torn-down") != 1 {
		t.Error("want a finished teardown and exactly one tenant.torn-down event")
	}
	s.Advance(time.Minute)
	if len(calls) != 9 || countEvents(t, s, "tenant.torn-down") != 1 {
		t.Errorf("got %d hook calls and %d events, want 9 and 1", len(calls), countEvents(t, s, "tenant.torn-down"))
	}
}

func TestSweepResumesLostTeardown(t *testing.T) {
	var calls []string
	s := newSimulation(t, extensionWithTeardownHook("things", &calls, extension.SyncAgain))
	s.Settle()
	deleteTenant(t, s, "a")
	s.Settle()
	if _, err := s.Store.Exec(t.Context(), `DELETE FROM mesh.work WHERE kind = 'tenancy' AND key = 'tenant/a'`); err != nil {
		t.Fatal(err)
	}
	s.Advance(29 * time.Second)
	if len(calls) != 1 {
		t.Errorf("hook calls after 29s = %d, want 1", len(calls))
	}
	s.Advance(time.Second)
	if len(calls) != 2 || !isTornDown(t, s) {
		t.Errorf("hook calls after 30s = %d, want 2 and a finished teardown", len(calls))
	}
}

// The tenant has about 10,000 rows, spread over one extension and two plugins.
func TestTeardownDeletesInBatches(t *testing.T) {
	largestBatch := int64(0)
	withTable := func(name string) extension.Extension {
		return extension.Extension{
			Name: name,
			Migrations: []extension.Migration{{Name: name + "/0001_rows", SQL: fmt.Sprintf(
				`CREATE TABLE %[1]s (id int, tenant text); INSERT INTO %[1]s SELECT i, CASE WHEN i %% 4 = 0 THEN 'b' ELSE 'a' END FROM generate_series(1, 4444) i`, name)}},
			TenantDeleted: func(ctx context.Context, c *extension.Context, tenant string) (outcome string, err error) {
				outcome = extension.Done
				err = c.Transact(ctx, func(tx pgx.Tx) error {
					deleted, err := tx.Exec(ctx,
						`DELETE FROM mesh.`+name+` WHERE ctid = ANY(ARRAY(SELECT ctid FROM mesh.`+name+` WHERE tenant = $1 LIMIT 100))`, tenant)
					if largestBatch = max(largestBatch, deleted.RowsAffected()); deleted.RowsAffected() == 100 {
						outcome = extension.SyncAgain
					}
					return err
				})
				return outcome, err
			},
		}
	}
	s := newSimulation(t, withTable("vases"), withTable("lamps"), withTable("jars"))
	deleteTenant(t, s, "a")
	s.Advance(2 * time.Minute)
	for _, name := range []string{"vases", "lamps", "jars"} {
		var remaining, others int
		err := s.Store.QueryRow(t.Context(),
			`SELECT count(*) FILTER (WHERE tenant = 'a'), count(*) FILTER (WHERE tenant = 'b') FROM mesh.`+name).Scan(&remaining, &others)
		if err != nil || remaining != 0 || others != 1111 {
			t.Errorf("%s has %d rows of the deleted tenant and %d of the other (%v), want 0 and 1111", name, remaining, others, err)
		}
	}
	if largestBatch != 100 || !isTornDown(t, s) || countEvents(t, s, "tenant.torn-down") != 1 {
		t.Errorf("largest batch = %d, events = %d; want 100, 1 and a finished teardown", largestBatch, countEvents(t, s, "tenant.torn-down"))
	}
}
