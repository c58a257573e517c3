package history_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/events/history"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// pruneFixture is a controller database with the history extension running on it.
type pruneFixture struct {
	t    *testing.T
	pool *store.Pool
	host *extension.Host
}

func newFixture(t *testing.T, bounds history.Bounds, plugins ...extension.Extension) *pruneFixture {
	t.Helper()
	t.Parallel()
	pool, err := store.Open(t.Context(), testenv.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	host, err := extension.New(extension.Config{Store: pool, Mesh: "lab", Manual: true, Plugins: plugins, Extensions: []extension.Extension{
		{Name: "inventory", Migrations: inventory.Migrations(), Prune: inventory.New(inventory.Config{}).Extension().Prune},
		{Name: "secrets", Migrations: secrets.New(secrets.Config{Mesh: "lab"}).Extension().Migrations},
		{Name: "builds", Migrations: builds.Migrations(), Prune: builds.New(builds.Config{}).Extension().Prune},
		{Name: "delivery", Migrations: delivery.Migrations(), Prune: delivery.New(delivery.Config{}).Extension().Prune},
		history.Extension(bounds),
	}})
	if err == nil {
		err = host.Initialize(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return &pruneFixture{t: t, pool: pool, host: host}
}

func (f *pruneFixture) execSQL(sql string, args ...any) {
	f.t.Helper()
	if _, err := f.pool.Exec(f.t.Context(), sql, args...); err != nil {
		f.t.Fatal(err)
	}
}

// pruneAll runs the pruner until nothing is left to delete.
func (f *pruneFixture) pruneAll() {
	f.t.Helper()
	f.execSQL(`UPDATE mesh.work SET due = now() - interval '1 day'`)
	for {
		if _, err := f.host.Tick(f.t.Context(), "history.prune"); err != nil {
			f.t.Fatal(err)
		}
		// A prune job with more rows to delete reschedules itself to run within a minute. Count those jobs
		// and make them due now.
		var more int
		err := f.pool.QueryRow(f.t.Context(), `
WITH again AS (UPDATE mesh.work SET due = now() - interval '1 day' WHERE kind = 'history.prune' AND due < now() + interval '1 minute' RETURNING last_error)
SELECT count(*) FROM again`).Scan(&more)
		if err != nil {
			f.t.Fatal(err)
		}
		if failed := f.queryJoinedStrings(`SELECT last_error FROM mesh.work WHERE last_error IS NOT NULL`); failed != "" {
			f.t.Fatal(failed)
		}
		if more == 0 {
			return
		}
	}
}

// queryJoinedStrings returns the values of a single-column query, joined by spaces.
func (f *pruneFixture) queryJoinedStrings(sql string, args ...any) string {
	f.t.Helper()
	rows, err := f.pool.Query(f.t.Context(), sql, args...)
	if err != nil {
		f.t.Fatal(err)
	}
	found, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		f.t.Fatal(err)
	}
	return strings.Join(found, " ")
}

func (f *pruneFixture) expectRows(want, sql string, args ...any) {
	f.t.Helper()
	if got := f.queryJoinedStrings(sql, args...); got != want {
		f.t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestPruneEventsByAgeAndCursor(t *testing.T) {
	f := newFixture(t, history.Bounds{Batch: 3, Events: 2 * time.Hour, UnreadEvents: 20 * time.Hour, RefusedCount: 1})
	for hours := 30; hours > 0; hours-- {
		f.execSQL(`INSERT INTO mesh.outbox (type, subject, data, at) VALUES ('t', $1::text, '{}', now() - $2::interval)`,
			fmt.Sprint(hours), time.Duration(hours)*time.Hour)
	}
	f.execSQL(`INSERT INTO mesh.cursors (consumer, xid, id) SELECT 'slow', xid, id FROM mesh.outbox WHERE subject = '10'`)
	f.pruneAll()
	f.expectRows("9 8 7 6 5 4 3 2 1", `SELECT subject FROM mesh.outbox ORDER BY id`)
	f.execSQL(`UPDATE mesh.cursors SET id = 0, xid = '0'`)
	f.execSQL(`UPDATE mesh.outbox SET at = at - interval '15 hours'`)
	f.pruneAll()
	f.expectRows("4 3 2 1", `SELECT subject FROM mesh.outbox ORDER BY id`)
}

func TestPruneRefusedMessagesByAgeAndCount(t *testing.T) {
	f := newFixture(t, history.Bounds{Batch: 4, Refused: 8 * time.Hour, RefusedCount: 5})
	for hours := 20; hours > 0; hours-- {
		f.execSQL(`INSERT INTO mesh.refused_messages (queue, user_id, key, reason, at) VALUES ('', '', '', $1::text, now() - $2::interval)`,
			fmt.Sprint(hours), time.Duration(hours)*time.Hour)
	}
	f.pruneAll()
	f.expectRows("5 4 3 2 1", `SELECT reason FROM mesh.refused_messages ORDER BY id`)
	f.execSQL(`UPDATE mesh.refused_messages SET at = at - interval '5 hours'`)
	f.pruneAll()
	f.expectRows("2 1", `SELECT reason FROM mesh.refused_messages ORDER BY id`)
}

func TestPruneRetainsDeclarationsInUse(t *testing.T) {
	f := newFixture(t, history.Bounds{Batch: 7, Declarations: 10, RefusedCount: 1})
	for _, node := range []string{"n1", "quiet"} {
		f.execSQL(`INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) VALUES ($1, '', '', '', '')`, node)
	}
	// Create 40 generations. Module db does not change after generation 4. Module web changes in every
	// generation before 20, and in every second one from then on.
	for generation := 1; generation <= 40; generation++ {
		db, web := "a", generation
		if generation >= 4 {
			db = "b"
		}
		if generation >= 20 {
			web -= generation % 2
		}
		f.execSQL(`INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by) VALUES ('n1', 1, $1, $2, $3, '')`,
			generation, fmt.Sprint(web), map[string]any{"modules": map[string]string{"db": db, "web": fmt.Sprint(web)}})
	}
	for generation := 1; generation <= 15; generation++ {
		f.execSQL(`INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by) VALUES ('quiet', 1, $1, '', '{}', '')`, generation)
	}
	// n1 runs generation 23. Generation 22 has the same content, so a rollback would go to 21, which must be
	// kept.
	f.execSQL(`INSERT INTO mesh.reports (node, epoch, sequence, seen, applied, body) VALUES ('n1', 1, 1, 23, 23, '{}')`)
	f.pruneAll()
	f.expectRows("4 21 23 31 32 33 34 35 36 37 38 39 40", `SELECT generation::text FROM mesh.declarations WHERE node = 'n1' ORDER BY declarations.generation`)
	f.expectRows("15", `SELECT count(*)::text FROM mesh.declarations WHERE node = 'quiet'`)
}

func TestPruneBuildLogsByTotalSize(t *testing.T) {
	f := newFixture(t, history.Bounds{Batch: 2, RefusedCount: 1, Logs: 5000})
	for hours := 9; hours > 0; hours-- {
		f.execSQL(`
INSERT INTO mesh.builds (id, repository, path, job, outcome, log, requested_at)
VALUES ($1::text, '', '', '{}', 'built', (SELECT string_agg(md5($1::text || i), '') FROM generate_series(1, 30) i), now() - $2::interval)`,
			fmt.Sprint(hours), time.Duration(hours)*time.Hour)
	}
	f.pruneAll()
	f.expectRows("5 4 3 2 1", `SELECT id FROM mesh.builds WHERE length(log) = 960 ORDER BY requested_at`)
	f.expectRows("This log is no longer kept.", `SELECT log FROM mesh.builds WHERE id = '6'`)
}

func TestPluginIsPrunedInBatches(t *testing.T) {
	f := newFixture(t, history.Bounds{Batch: 3}, extension.Plugin("acme", extension.Extension{
		Migrations: []extension.Migration{{Name: "acme/0001_log", SQL: `CREATE TABLE acme_log AS SELECT generate_series(1, 10) AS id`}},
		Prune: func(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
			deleted, err := tx.Exec(ctx, `
DELETE FROM mesh.acme_log WHERE id IN (SELECT id FROM mesh.acme_log WHERE id < 10 LIMIT $1)`, limits.Batch)
			return deleted.RowsAffected() > 0, err
		},
	}))
	f.pruneAll()
	f.expectRows("10", `SELECT id::text FROM mesh.acme_log`)
}
