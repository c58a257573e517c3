package inventory

import (
	"crypto/rand"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m) }

func migratedStore(t *testing.T, migrations []store.Migration) *store.Pool {
	t.Helper()
	pool, err := store.Open(t.Context(), testenv.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	if err := store.Migrate(t.Context(), pool, extension.Schema, migrations); err != nil {
		t.Fatal(err)
	}
	return pool
}

func TestOldAndNewRefusalsHaveCorrelationID(t *testing.T) {
	t.Parallel()
	migrations := Migrations()
	at := slices.IndexFunc(migrations, func(m store.Migration) bool { return m.Name == "inventory/0032_refused_correlation" })
	pool := migratedStore(t, slices.Insert(migrations, at, store.Migration{Name: "test/0001_old_rows", SQL: `
INSERT INTO refused_messages (queue, user_id, key, reason) VALUES ('', '', '', 'build b1: result: invalid'), ('', '', '', 'bad report')`}))
	var delivered bus.Delivery
	delivered.CorrelationID = "b2"
	if err := Refuse(t.Context(), pool, delivered, "any wording"); err != nil {
		t.Fatal(err)
	}
	var got []string
	err := pool.QueryRow(t.Context(), `SELECT array_agg(correlation_id ORDER BY id) FROM mesh.refused_messages`).Scan(&got)
	if want := []string{"b1", "", "b2"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("correlation IDs = %q, %v; want %q", got, err, want)
	}
}

func TestDocumentsFindsManifestRecordedAfterMiss(t *testing.T) {
	t.Parallel()
	pool, digest := migratedStore(t, Migrations()), schema.Digest([]byte(rand.Text()))
	if got, err := Documents(t.Context(), pool, []string{digest}); err != nil || len(got) != 0 {
		t.Fatalf("Documents = %v, %v; want none", got, err)
	}
	err := pool.Tx(t.Context(), func(tx pgx.Tx) error {
		return RecordManifest(t.Context(), tx, digest, schema.Manifest{Module: "web"}, "b1")
	})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Documents(t.Context(), pool, []string{digest}); err != nil || got[digest].Module != "web" {
		t.Errorf("Documents = %v, %v; want the manifest of web", got, err)
	}
}
