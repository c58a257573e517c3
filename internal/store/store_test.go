package store_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

func openTestPool(t *testing.T) *store.Pool {
	t.Helper()
	pool, err := store.Open(context.Background(), testenv.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

func queryInt(t *testing.T, pool *store.Pool, sql string) (n int) {
	t.Helper()
	if err := pool.QueryRow(context.Background(), sql).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestCheckMigrationsValidatesNames(t *testing.T) {
	t.Parallel()
	for name, ok := range map[string]bool{
		"acme/0001_widgets": true, "acme/001_widgets": false, "Acme/0001_widgets": false, "acme/0001_": false,
		"acme/0001_W": false, "acme/0001_" + strings.Repeat("a", 96): true, "acme/0001_" + strings.Repeat("a", 97): false, "0001_x": false,
	} {
		err := store.CheckMigrations([]store.Migration{{Name: name, SQL: "SELECT 1"}})
		if (err == nil) != ok {
			t.Errorf("%s: got %v, want accepted %v", name, err, ok)
		}
	}
}

func TestCheckMigrationsRequiresIncreasingNumbers(t *testing.T) {
	t.Parallel()
	list := func(names ...string) (all []store.Migration) {
		for _, name := range names {
			all = append(all, store.Migration{Name: name, SQL: "SELECT 1"})
		}
		return all
	}
	if err := store.CheckMigrations(list("a/0001_x", "b/0001_x", "a/0003_y")); err != nil {
		t.Errorf("gaps and two owners: %v", err)
	}
	if err := store.CheckMigrations(list("a/0002_x", "a/0001_y")); err == nil {
		t.Error("a smaller number was accepted")
	}
	if err := store.CheckMigrations(list("a/0001_x", "a/0001_y")); err == nil {
		t.Error("an equal number was accepted")
	}
}

func TestMigrateValidatesBeforeApplying(t *testing.T) {
	t.Parallel()
	pool := openTestPool(t)
	err := store.Migrate(context.Background(), pool, "mesh", []store.Migration{
		{Name: "a/0001_x", SQL: "CREATE TABLE x (id int)"}, {Name: "bad", SQL: "SELECT 1"},
	})
	if err == nil || !strings.Contains(err.Error(), "bad") {
		t.Fatalf("got %v, want an error that names the migration", err)
	}
	if n := queryInt(t, pool, `SELECT count(*) FROM pg_namespace WHERE nspname = 'mesh'`); n != 0 {
		t.Error("the schema was created despite an invalid migration")
	}
}

func TestMigrateUsesOneTransactionPerMigration(t *testing.T) {
	t.Parallel()
	pool := openTestPool(t)
	err := store.Migrate(context.Background(), pool, "mesh", []store.Migration{
		{Name: "a/0001_x", SQL: "CREATE TABLE x (id int)"},
		{Name: "a/0002_y", SQL: "CREATE TABLE y (id int); SELECT 1/0"},
	})
	if err == nil || !strings.Contains(err.Error(), "a/0002_y") {
		t.Fatalf("got %v, want an error that names a/0002_y", err)
	}
	if n := queryInt(t, pool, `SELECT count(*) FROM mesh.mesh_migrations`); n != 1 {
		t.Errorf("%d migrations recorded, want the first", n)
	}
	if n := queryInt(t, pool, `SELECT count(*) FROM pg_tables WHERE schemaname = 'mesh' AND tablename IN ('x', 'y')`); n != 1 {
		t.Errorf("%d tables, want the first migration's", n)
	}
	err = store.Migrate(context.Background(), pool, "mesh", []store.Migration{
		{Name: "a/0001_x", SQL: "CREATE TABLE x (id int)"}, {Name: "a/0002_y", SQL: "CREATE TABLE y (id int)"},
	})
	if err != nil {
		t.Errorf("retry of the corrected migration: %v", err)
	}
}

func TestExpandLeavesTheLaterPhasesToFinish(t *testing.T) {
	t.Parallel()
	pool := openTestPool(t)
	migrations := []store.Migration{
		{Name: "a/0001_table", SQL: "CREATE TABLE runs (n int); INSERT INTO runs VALUES (0)"},
		{Name: "a/0002_finishing", SQL: "-- phase: finishing\nUPDATE runs SET n = n + 100"},
		{Name: "a/0003_repeated", SQL: "-- phase: repeated\nUPDATE runs SET n = n + 1"},
	}
	expand := func() error { return store.Expand(t.Context(), pool, "mesh", migrations) }
	finish := func() error {
		return pool.Tx(t.Context(), func(tx pgx.Tx) error { return store.Finish(t.Context(), tx, "mesh", migrations) })
	}
	for i, step := range []struct {
		run  func() error
		want int
	}{{expand, 1}, {expand, 2}, {finish, 103}, {expand, 103}, {finish, 103}} {
		if err := step.run(); err != nil {
			t.Fatal(err)
		}
		if got := queryInt(t, pool, `SELECT n FROM mesh.runs`); got != step.want {
			t.Errorf("after step %d: n = %d, want %d", i+1, got, step.want)
		}
	}
}

func TestMigrationsTableIsAppendOnly(t *testing.T) {
	t.Parallel()
	pool := openTestPool(t)
	ctx := context.Background()
	if err := store.Migrate(ctx, pool, "mesh", []store.Migration{{Name: "a/0001_x", SQL: "CREATE TABLE x (id int)"}}); err != nil {
		t.Fatal(err)
	}
	for _, sql := range []string{`UPDATE mesh.mesh_migrations SET checksum = ''`, `DELETE FROM mesh.mesh_migrations`, `TRUNCATE mesh.mesh_migrations`} {
		if _, err := pool.Exec(ctx, sql); err == nil || !strings.Contains(err.Error(), "append-only") {
			t.Errorf("%s: err = %v, want append-only", sql, err)
		}
	}
}

func TestConcurrentMigrateAppliesEachOnce(t *testing.T) {
	t.Parallel()
	pool := openTestPool(t)
	var calls atomic.Int32
	migrations := []store.Migration{{Name: "a/0001_x", Func: func(ctx context.Context, tx pgx.Tx) error {
		calls.Add(1)
		_, err := tx.Exec(ctx, "CREATE TABLE x (id int)")
		return err
	}}, {Name: "a/0002_y", SQL: "CREATE TABLE y (id int)"}}
	var group sync.WaitGroup
	errs := make([]error, 8)
	for i := range errs {
		group.Go(func() { errs[i] = store.Migrate(context.Background(), pool, "mesh", migrations) })
	}
	group.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	if calls.Load() != 1 {
		t.Errorf("the function ran %d times, want once", calls.Load())
	}
}

func TestMigrateRejectsChangedMigration(t *testing.T) {
	t.Parallel()
	pool := openTestPool(t)
	ctx := context.Background()
	if err := store.Migrate(ctx, pool, "mesh", []store.Migration{{Name: "a/0001_x", SQL: "CREATE TABLE x (id int)"}}); err != nil {
		t.Fatal(err)
	}
	err := store.Migrate(ctx, pool, "mesh", []store.Migration{{Name: "a/0001_x", SQL: "CREATE TABLE x (id int) "}})
	if err == nil || !strings.Contains(err.Error(), "a/0001_x") || !strings.Contains(err.Error(), "next number") {
		t.Fatalf("got %v, want a refusal that names the migration and the remedy", err)
	}
}

func TestOpenErrorOmitsPassword(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"postgres://u:canary-secret@127.0.0.1:1/x", "postgres://u:canary-secret@127.0.0.1:bad/x"} {
		_, err := store.Open(context.Background(), url)
		if err == nil || strings.Contains(err.Error(), "canary-secret") {
			t.Errorf("err = %v, want an error without the password", err)
		}
	}
	if _, err := store.Open(context.Background(), "postgres://u:p@127.0.0.1:1/x"); !store.Unreachable(err) {
		t.Errorf("Unreachable(%v) = false, want true", err)
	}
}

func TestUnreachableDetectsLostConnections(t *testing.T) {
	t.Parallel()
	for _, broken := range []error{io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE} {
		if !store.Unreachable(fmt.Errorf("read nodes: %w", broken)) {
			t.Errorf("Unreachable(%v) = false, want true", broken)
		}
		if store.Unreachable(&url.Error{Op: "Get", URL: "https://registry/v2/", Err: broken}) {
			t.Errorf("Unreachable(HTTP error %v) = true, want false", broken)
		}
	}
}

func TestOpenDisablesJIT(t *testing.T) {
	t.Parallel()
	var jit string
	if err := openTestPool(t).QueryRow(t.Context(), "SHOW jit").Scan(&jit); err != nil || jit != "off" {
		t.Errorf("jit = %q, %v; want off", jit, err)
	}
}

func TestTxRollsBack(t *testing.T) {
	t.Parallel()
	pool := openTestPool(t)
	ctx := context.Background()
	if _, err := pool.Exec(ctx, "CREATE TABLE x (id int)"); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("broken")
	err := pool.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "INSERT INTO x VALUES (1)")
		return errors.Join(err, broken)
	})
	if !errors.Is(err, broken) || queryInt(t, pool, "SELECT count(*) FROM x") != 0 {
		t.Errorf("got %v and %d rows, want the callback's error and 0 rows", err, queryInt(t, pool, "SELECT count(*) FROM x"))
	}
	err = pool.ReadTx(ctx, func(tx pgx.Tx) error { _, err := tx.Exec(ctx, "INSERT INTO x VALUES (1)"); return err })
	if err == nil {
		t.Error("a write succeeded in a read-only transaction")
	}
}
