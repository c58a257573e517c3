package simulator

import (
	"context"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// templates holds a migrated database for each list of migrations, because migrating takes longer than many tests.
var templates sync.Map

var catalogueOnly = testenv.Migrated(catalogue.Migrate)

// migratedDatabase returns the URL of a new database for a configuration. It has only the catalogue's tables if a migration is
// a function, whose effect may differ between tests.
func migratedDatabase(t testing.TB, config extension.Config) string {
	t.Helper()
	host, err := extension.New(config)
	if err != nil {
		t.Fatal(err)
	}
	var key string
	for _, migration := range host.Migrations() {
		if migration.Func != nil {
			return catalogueOnly.Database(t)
		}
		key += migration.Checksum()
	}
	template, _ := templates.LoadOrStore(key, testenv.Migrated(func(ctx context.Context, pool *store.Pool) error {
		if err := catalogue.Migrate(ctx, pool); err != nil {
			return err
		}
		return store.Migrate(ctx, pool, extension.Schema, host.Migrations())
	}))
	return template.(*testenv.Template).Database(t)
}
