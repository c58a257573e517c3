package reconcile_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
)

// shopSQL is the migration of the test plugin "shop". It creates its own schema, a sequence, cyclic foreign
// keys, a foreign key into Mesh's tables, partitions, a trigger and a seeded row.
const shopSQL = `
CREATE SCHEMA shop;
CREATE TABLE shop.carts (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, node text REFERENCES nodes (name), last_item int);
CREATE TABLE shop.items (id int PRIMARY KEY, cart int REFERENCES shop.carts, note text) PARTITION BY RANGE (id);
CREATE TABLE shop.all_items PARTITION OF shop.items DEFAULT;
ALTER TABLE shop.carts ADD FOREIGN KEY (last_item) REFERENCES shop.items;
CREATE TABLE plg_shop_log (line text);
INSERT INTO plg_shop_log VALUES ('seed');
CREATE FUNCTION shop.log() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO mesh.plg_shop_log VALUES ('cart'); RETURN NEW; END $$;
CREATE TRIGGER log AFTER INSERT ON shop.carts FOR EACH ROW EXECUTE FUNCTION shop.log();`

const shopFuncSQL = `CREATE TABLE public.prices (cents int) -- trailing comment`

func newShopTestPlugin(extraMigrations ...extension.Migration) []extension.Extension {
	return []extension.Extension{extension.Plugin("shop", extension.Extension{Migrations: append([]extension.Migration{
		{Name: "shop/0001_carts", SQL: shopSQL},
		{Name: "shop/0002_prices", Func: func(ctx context.Context, tx pgx.Tx) error {
			_, createErr := tx.Exec(ctx, shopFuncSQL)
			_, insertErr := tx.Exec(ctx, `INSERT INTO prices VALUES ($1)`, 250)
			return errors.Join(createErr, insertErr)
		}},
	}, extraMigrations...)})}
}

// pluginTestMesh is a mesh with the shop plugin and its data.
type pluginTestMesh struct {
	*mesh
	key backupfile.Key
}

func newPluginTestMesh(t *testing.T) pluginTestMesh {
	m := pluginTestMesh{mesh: newMesh(t)}
	m.key = m.EnableBackups()
	m.AddNode("n1")
	m.restartWith(newShopTestPlugin())
	// Insert enough rows that the table spans several entries of the backup file.
	_, err := m.Pool.Exec(t.Context(), `
INSERT INTO shop.carts (node) VALUES ('n1');
INSERT INTO shop.items SELECT i, 1, repeat('x', 10000) FROM generate_series(1, 300) i;
UPDATE shop.carts SET last_item = 300`)
	m.requireNoError(err)
	return m
}

func (m pluginTestMesh) requireNoError(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m pluginTestMesh) restartWith(plugins []extension.Extension) {
	m.Stop()
	m.Config.Plugins = plugins
	m.Start()
}

func (m pluginTestMesh) takeBackup() ([]byte, backupfile.Summary) {
	file := m.WriteBackup()
	summary, err := backupfile.Verify(bytes.NewReader(file), m.key)
	m.requireNoError(err)
	return file, summary
}

// restoreInPlace stops the controller and loads a backup over its existing database. This simulates retrying
// an interrupted restore.
func (m pluginTestMesh) restoreInPlace(
	file []byte, from backupfile.Summary, load func(context.Context, pgx.Tx, *backupfile.Reader) error,
) error {
	m.Stop()
	entries, err := backupfile.Open(bytes.NewReader(file), m.key)
	m.requireNoError(err)
	defer entries.Close()
	url := m.Config.Database
	databases := reconcile.Databases{Controller: url, Catalogue: url, Superuser: url}
	return reconcile.LoadBackup(m.t.Context(), databases, from, func(ctx context.Context, tx pgx.Tx) error { return load(ctx, tx, entries) })
}

// startAndCheckPluginData restarts the controller with the shop plugin and checks that the plugin's data was
// restored. Starting the controller also verifies the checksums of the plugin's migrations.
func (m pluginTestMesh) startAndCheckPluginData() {
	m.t.Helper()
	m.restartWith(newShopTestPlugin())
	var got string
	m.requireNoError(m.Pool.QueryRow(m.t.Context(), `
SELECT format('items %s, carts %s, log %s, price %s, next cart %s', (SELECT count(*) FROM shop.items), (SELECT c FROM shop.carts c),
  (SELECT array_agg(line ORDER BY line) FROM mesh.plg_shop_log), (SELECT cents FROM public.prices), nextval('shop.carts_id_seq'))`).Scan(&got))
	if want := "items 300, carts (1,n1,300), log {cart,seed}, price 250, next cart 2"; got != want {
		m.t.Errorf("restored data = %s, want %s", got, want)
	}
	_, err := m.Pool.Exec(m.t.Context(), `UPDATE shop.carts SET node = 'none'`)
	expectErrorContaining(m.t, err, "foreign key")
}

func expectErrorContaining(t testing.TB, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("err = %v, want it to contain %q", err, text)
	}
}

func TestLongRestoreKeepsTablesOfRemovedPlugin(t *testing.T) {
	m := newPluginTestMesh(t)
	// An upgrade of the plugin fails halfway, and the operator removes the plugin.
	m.Stop()
	m.Config.Plugins = newShopTestPlugin(
		extension.Migration{Name: "shop/0003_coupons", SQL: "CREATE TABLE shop.coupons (code text)"},
		extension.Migration{Name: "shop/0004_broken", SQL: "SELECT 1/0"},
	)
	upgraded, err := reconcile.New(t.Context(), m.Config, slog.New(slog.DiscardHandler))
	m.requireNoError(err)
	expectErrorContaining(t, upgraded.Start(t.Context()), "shop/0004_broken")
	upgraded.Close()
	m.restartWith(nil)

	m.Config.Database, _ = loadIntoNewDatabase(t, m.WriteBackup(), m.key)
	defer m.Stop() // stop the controller before test cleanup drops its database
	m.startAndCheckPluginData()
}

func TestLongRestoreTakesMissingPluginSQLFromDirectory(t *testing.T) {
	m := newPluginTestMesh(t)
	_, err := m.Pool.Exec(t.Context(), `DELETE FROM mesh.plugin_migrations`)
	m.requireNoError(err)
	file, summary := m.takeBackup()
	expectErrorContaining(t, reconcile.CheckMigrations(summary), "--plugin-migrations shop=DIR")

	dir := t.TempDir()
	options := reconcile.PluginOptions{Migrations: map[string]string{"shop": dir}}
	applyWithFile := func(name, text string) (backupfile.Summary, error) {
		m.requireNoError(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return options.Apply(summary)
	}
	_, err = applyWithFile("0001_carts.sql", shopSQL+" ")
	expectErrorContaining(t, err, "checksum")
	_, err = applyWithFile("0001_carts.sql", shopSQL)
	expectErrorContaining(t, err, "0002_prices.func.sql")
	incomplete, err := applyWithFile("0002_prices.func.sql", "")
	m.requireNoError(err)
	expectErrorContaining(t, m.restoreInPlace(file, incomplete, backup.Load), `"prices", which no migration creates`)

	summary.Checksums, summary.PluginSQL = nil, nil // backups from Mesh's first release lack these fields
	complete, err := applyWithFile("0002_prices.func.sql", shopFuncSQL)
	m.requireNoError(err)
	m.requireNoError(m.restoreInPlace(file, complete, backup.Load))
	m.restartWith(nil)
	if _, next := m.takeBackup(); reconcile.CheckMigrations(next) != nil {
		t.Errorf("the next backup has plugin SQL %v, want both migrations", next.PluginSQL)
	}
	m.startAndCheckPluginData()
}

func TestRestoreDiscardsPluginOnRequest(t *testing.T) {
	m := newPluginTestMesh(t)
	file, summary := m.takeBackup()
	for _, name := range []string{"other", "inventory"} {
		_, err := reconcile.PluginOptions{Discard: []string{name}}.Apply(summary)
		expectErrorContaining(t, err, "(it has: shop)")
	}
	summary, err := reconcile.PluginOptions{Discard: []string{"shop"}}.Apply(summary)
	m.requireNoError(err)
	m.requireNoError(m.restoreInPlace(file, summary, func(ctx context.Context, tx pgx.Tx, entries *backupfile.Reader) error {
		skipped, err := backup.LoadExisting(ctx, tx, entries)
		if len(skipped) != 5 {
			t.Errorf("skipped = %v, want the plugin's four tables and its sequence", skipped)
		}
		return err
	}))
	m.Start()
	var nodes, items int
	row := m.Pool.QueryRow(t.Context(), `SELECT (SELECT count(*) FROM mesh.nodes), (SELECT count(*) FROM shop.items)`)
	if err := row.Scan(&nodes, &items); err != nil || nodes != 1 || items != 0 {
		t.Errorf("got %d nodes and %d items, %v; want 1 and 0", nodes, items, err)
	}
}
